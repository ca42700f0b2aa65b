// Numbers, sizes and times as text. An unknown figure is a dash.

const UNKNOWN = "–";
const known = (format) => (value) => (value == null ? UNKNOWN : format(value));

export const text = known(String);
export const number = known((value) => Math.round(value).toLocaleString("en-US"));
export const rate = known((value) => (value > 0 && value < 10 ? value.toFixed(1) : number(value)));
export const short = known(new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 }).format);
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
  return seconds < 5400 ? `${Math.round(seconds / 60)} min` : `${Math.round(seconds / 3600)} h`;
});

export const link = (page, name, tab) => ["#", page, name != null && encodeURIComponent(name), tab].filter(Boolean).join("/");
