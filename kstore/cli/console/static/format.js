// Numbers, sizes and times as text. An unknown figure is a dash.

const UNKNOWN = "–";
const known = (format) => (value) => (value == null ? UNKNOWN : format(value));

export const text = known(String);
export const number = known((value) => Math.round(value).toLocaleString("en-US"));
export const rate = known((value) => (value > 0 && value < 10 ? value.toFixed(1) : number(value)));
export const short = known(new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 }).format);
/** A figure to which unknown parts may add. */
export const atLeast = (value, isComplete) => (isComplete ? number(value) : value ? `≥ ${number(value)}` : UNKNOWN);
export const count = (value, noun) => `${number(value)} ${noun}${value === 1 ? "" : "s"}`;
export const clock = (seconds) => new Date(1000 * seconds).toLocaleTimeString("en-GB", { timeZone: "UTC" });

export const size = known((bytes) => {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return power ? `${(bytes / 1024 ** power).toFixed(1)} ${"KMGT"[power - 1]}iB` : `${bytes} B`;
});

/** In UTC, as the command line prints and reads it. */
export const time = known((milliseconds) => {
  const date = new Date(milliseconds);
  if (milliseconds < 0) return UNKNOWN;
  return isNaN(date) ? String(milliseconds) : date.toISOString().replace("T", " ").slice(0, -1);
});

export const duration = known((seconds) => {
  if (seconds < 90) return `${Math.max(0, Math.round(seconds))} s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min`;
  return seconds < 3 * 86400 ? `${Math.round(seconds / 3600)} h` : `${Math.round(seconds / 86400)} d`;
});

const TIME_UNITS = [["day", 86400000], ["hour", 3600000], ["minute", 60000], ["second", 1000]];
const LONG_MAX = "9223372036854775807";

/** The meaning of a configured number, such as "7 days" or "1.0 GiB". Null if the number says it already. */
export function withUnit(key, value) {
  const milliseconds = Number(value) * { ms: 1, minutes: 60000, hours: 3600000 }[key.split(".").at(-1)];
  if (!/^-?\d+$/.test(value ?? "")) return null;
  if (value === LONG_MAX) return "no limit";
  if (value === "-1" && /retention\.(ms|minutes|hours|bytes)$/.test(key)) return "no limit";
  if (key.endsWith(".bytes")) return Number(value) >= 1024 ? size(Number(value)) : null;
  const unit = TIME_UNITS.find(([, length]) => milliseconds >= length);
  if (!unit) return null;
  const amount = Number((milliseconds / unit[1]).toFixed(1));
  return `${amount.toLocaleString("en-US")} ${unit[0]}${amount === 1 ? "" : "s"}`;
}

/** An id never stands alone, because it would read as a count. */
export const named = (noun, ids) => `${noun}${ids.length > 1 ? "s" : ""} ${ids.join(", ")}`;

export const link = (page, name, tab) => ["#", page, name != null && encodeURIComponent(name), tab].filter(Boolean).join("/");
