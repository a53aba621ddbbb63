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

const dateTime = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

export const formatTime = (time: string) => dateTime.format(new Date(time));
