// The state of the page is in the URL's fragment, so that every view can be shared as a link.

/** Returns `view`, `lock`, `search`, `sort`, `reverse` and `page`, as far as they are set. */
export const route = () => Object.fromEntries(new URLSearchParams(location.hash.slice(1)));

/** Returns a link to the current route with `changes`. An empty value removes its key. */
export function link(changes) {
  const entries = Object.entries({ ...route(), ...changes }).filter(([, value]) => value);
  return `#${new URLSearchParams(entries)}`;
}
