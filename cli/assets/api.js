// The client of the JSON API. URLs are relative, so a proxy can serve the dashboard under any path.

const TOKEN_KEY = "leasehold-token";
const READ_TIMEOUT_MS = 15_000;

/** Keeps the token for reading until the tab is closed. */
export const signIn = (token) => sessionStorage.setItem(TOKEN_KEY, token);

export const isSignedIn = () => sessionStorage.getItem(TOKEN_KEY) !== null;

/** Rejects with an error that has the API's `code`, if the server responded. */
async function request(path, token, options) {
  // A header cannot contain every character, and no valid token has those that are replaced.
  const authorization = token && { authorization: `Bearer ${token.replace(/[^!-~]/g, "?")}` };
  const headers = { ...authorization, ...options.headers };
  const response = await fetch(`api/${path}`, { ...options, headers }).catch(() => {
    throw new Error("leasehold serve is not responding");
  });
  if (response.ok) return response.json();
  const { error } = await response.json().catch(() => ({}));
  const message = error?.message ?? `the server responded with status ${response.status}`;
  throw Object.assign(new Error(message), { code: error?.code });
}

export const get = (path, query = {}) =>
  request(`${path}?${new URLSearchParams(query)}`, sessionStorage.getItem(TOKEN_KEY), {
    signal: AbortSignal.timeout(READ_TIMEOUT_MS),
  });

export const post = (path, token, body) =>
  request(path, token, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: JSON.stringify(body),
  });
