// Formats values for display.

/** Escapes control and invisible characters, which could reorder text or disguise a name. */
export const visible = (text) =>
  String(text).replace(
    /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu,
    (c) => `\\u{${c.codePointAt(0).toString(16)}}`,
  );

/** Capitalizes a message from the server, and ends it with a full stop. */
export const sentence = (message) =>
  `${visible(message).replace(/^(?!leasehold)./, (c) => c.toUpperCase())}.`;

export const words = (code) => visible(code).replaceAll("_", " ");

export const count = (number) => number.toLocaleString("en");

export const plural = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

/** Formats milliseconds with at most two units. */
export function duration(ms) {
  const seconds = Math.floor(ms / 1000);
  const units = (size, unit, smaller, smallerUnit) => {
    const rest = Math.floor((seconds % size) / smaller);
    return `${Math.floor(seconds / size)}${unit}${rest ? ` ${rest}${smallerUnit}` : ""}`;
  };
  if (ms > Number.MAX_SAFE_INTEGER) return "forever";
  if (seconds < 10) return `${Math.floor(ms / 100) / 10}s`;
  if (seconds < 60) return `${seconds}s`;
  if (seconds < 3600) return units(60, "m", 1, "s");
  return seconds < 86400 ? units(3600, "h", 60, "m") : units(86400, "d", 3600, "h");
}

export const timeOfDay = (ms) => new Date(ms).toLocaleTimeString([], { hourCycle: "h23" });

export const dateTime = (ms) =>
  `${new Date(ms).toLocaleDateString([], { month: "short", day: "numeric" })}, ${timeOfDay(ms)}`;

/** Names a process as the command line does. Another library's lock does not identify its holder. */
export const clientName = ({ language, host, pid }) =>
  language ? visible(`${language}@${host}:${pid}`) : "unknown";
