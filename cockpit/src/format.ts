const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

export function formatSize(bytes: number): string {
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  return `${Number((bytes / 1024 ** power).toFixed(1))} ${units[power] ?? ""}`;
}

/** Parses a size such as "20G" or "1.5 TiB". The unit is required, and always binary. */
export function parseSize(text: string): number {
  const [, number, prefix = ""] = /^(\d+(?:\.\d+)?) *([KMGTP])(?:iB)?$/i.exec(text.trim()) ?? [];
  const bytes = Math.ceil(Number(number) * 1024 ** "BKMGTP".indexOf(prefix.toUpperCase()));
  if (!Number.isSafeInteger(bytes) || bytes === 0) {
    throw new Error(`invalid size "${text}"; specify a positive number and a unit, such as 512M or 20G`);
  }
  return bytes;
}

export function formatDuration(seconds: number): string {
  if (seconds < 120) return `${Math.round(seconds)} s`;
  return seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${(seconds / 3600).toFixed(1)} h`;
}

const spanUnits = Object.entries({ d: 86_400, h: 3600, min: 60, s: 1 });

/** Returns the two largest units of a period, such as "2 min 5 s" or "40 d 3 h". */
export function formatSpan(seconds: number): string {
  let left = Math.round(seconds);
  const parts = spanUnits.map(([unit, length]) => {
    const count = Math.floor(left / length);
    left %= length;
    return count > 0 ? `${count} ${unit}` : "";
  });
  const first = parts.findIndex(Boolean);
  return first < 0
    ? "0 s"
    : parts
        .slice(first, first + 2)
        .join(" ")
        .trim();
}

const dateTime = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

export const formatTime = (time: string) => dateTime.format(new Date(time));

const relative = new Intl.RelativeTimeFormat("en");

/** Returns a text such as "3 hours ago" or "in 2 days". */
export function formatAge(time: string, now = Date.now()): string {
  const minutes = Math.trunc((Date.parse(time) - now) / 60_000);
  if (minutes === 0) return "just now";
  if (Math.abs(minutes) < 120) return relative.format(minutes, "minute");
  const hours = Math.trunc(minutes / 60);
  return Math.abs(hours) < 48 ? relative.format(hours, "hour") : relative.format(Math.trunc(hours / 24), "day");
}

export function parseInteger(text: string, least?: number): number {
  if (!/^-?\d{1,9}$/.test(text) || Number(text) < (least ?? -Infinity)) {
    throw new Error(`invalid number "${text}"; specify a whole number${least === undefined ? "" : ` of at least ${least}`}`);
  }
  return Number(text);
}

const periodUnits = new Map(Object.entries({ d: 86_400, h: 3600, m: 60, s: 1 }));

/** Parses a period such as "30m" or "7d", and returns its seconds. */
export function parsePeriod(text: string): number {
  const [, number, unit = ""] = /^(\d{1,9}) *([dhms])$/.exec(text) ?? [];
  const seconds = Number(number) * (periodUnits.get(unit) ?? 0);
  if (!seconds) throw new Error(`invalid period "${text}"; specify a positive number and a unit, such as 30m, 12h or 7d`);
  return seconds;
}

/** The exact inverse of parsePeriod. */
export function formatPeriod(seconds: number): string {
  const [unit, length] = [...periodUnits].find(([, length]) => seconds % length === 0) ?? ["s", 1];
  return `${seconds / length}${unit}`;
}
