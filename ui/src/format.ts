// Numbers, times and lists in words.

export function plural(count: number, one: string, many = `${one}s`): string {
  return `${formatNumber(count)} ${count === 1 ? one : many}`;
}

export function formatNumber(value: number): string {
  return value.toLocaleString("en-US").replaceAll(",", " ");
}

export function formatBytes(bytes: number): string {
  if (bytes < 1024) return `${bytes} B`;
  if (bytes < 1024 * 1024) return `${(bytes / 1024).toFixed(1)} KiB`;
  return `${(bytes / 1024 / 1024).toFixed(1)} MiB`;
}

/** A span of time, to be read at a glance: "8 s", "3 min", "2 h 5 min". */
export function formatSpan(ms: number): string {
  const seconds = Math.max(0, Math.round(ms / 1000));
  if (seconds < 60) return `${seconds} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 60) return `${minutes} min`;
  const hours = Math.floor(minutes / 60);
  if (hours < 48) return minutes % 60 ? `${hours} h ${minutes % 60} min` : `${hours} h`;
  return `${Math.floor(hours / 24)} days`;
}

/** A duration that somebody chose ("3600s", "1m30s"), whole: "1 h", "1 min 30 s"; as it is if it has parts of a second. */
export function formatDuration(text: string): string {
  let left = parseDuration(text) / 1000;
  if (left === 0 || !Number.isInteger(left)) return text;
  const parts: string[] = [];
  for (const [unit, seconds] of [["h", 3600], ["min", 60], ["s", 1]] as const) {
    if (left >= seconds) parts.push(`${Math.floor(left / seconds)} ${unit}`);
    left %= seconds;
  }
  return parts.join(" ");
}

export function formatTime(ms: number): string {
  return new Date(ms).toLocaleTimeString("en-GB");
}

export function formatDate(time: string): string {
  return new Date(time).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "short" });
}

/** The time of today, else the day with it. */
export function formatWhen(time: string, second?: "2-digit"): string {
  const date = new Date(time);
  const clock = { hour: "2-digit", minute: "2-digit", second } as const;
  if (date.toDateString() === new Date().toDateString()) return date.toLocaleTimeString("en-GB", clock);
  const year = date.getFullYear() === new Date().getFullYear() ? undefined : "numeric";
  return date.toLocaleString("en-GB", { day: "numeric", month: "short", year, ...clock });
}

/** As one word for a shell. */
export function shellWord(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

/** As the first argument after a command's flags, which it must not be taken for. */
export function shellArgument(text: string): string {
  return (text.startsWith("-") ? "-- " : "") + shellWord(text);
}

export function joinWords(words: string[], last = "and"): string {
  if (words.length < 2) return words.join("");
  return `${words.slice(0, -1).join(", ")} ${last} ${words[words.length - 1]}`;
}

/** Nanoseconds as Go writes a duration. */
export function formatNanos(ns: number): string {
  if (ns >= 60e9) return formatSpan(ns / 1e6);
  if (ns >= 1e9) return `${ns / 1e9} s`;
  if (ns >= 1e6) return `${ns / 1e6} ms`;
  return `${ns} ns`;
}

/** Milliseconds from a duration like "30s" or "1m30s"; 0 when it is none. */
export function parseDuration(text: string): number {
  const units: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };
  let total = 0;
  for (const [, number, unit] of text.matchAll(/([\d.]+)(ms|s|m|h)/g)) total += Number(number) * units[unit];
  return total;
}

export function shorten(id: string, length = 12): string {
  return id.length > length ? id.slice(0, length) : id;
}

/** Names a character, as "U+200B". */
export const codePoint = (character: string): string => `U+${(character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, "0")}`;

/** As "Tags (3)"; the title alone if the count is "". */
export const withCount = (title: string, count: string): string => (count ? `${title} (${count})` : title);
