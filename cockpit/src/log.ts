// Keeps the newest entries of the log up to date.
import type { Schemas } from "./api/types.ts";

type Log = Schemas["Log"];

/** Keeps the `limit` newest entries. */
export const newest = (log: Log, limit: number): Log => ({
  ...log,
  entries: log.entries.slice(0, limit),
  more: Boolean(log.more) || log.entries.length > limit,
});

/** Adds the entries that have arrived or changed since an earlier answer. The gaps remain, because the changes have none. */
export function mergeLog(before: Log, changes: Log): Log {
  const entries = [...before.entries];
  for (const entry of [...changes.entries].reverse()) {
    const known = entries.findIndex(({ id }) => id === entry.id);
    if (known >= 0) {
      entries[known] = entry;
      continue;
    }
    // An entry of a host that was out of reach can be older than those that are shown.
    const older = entries.findIndex(({ time }) => Date.parse(time) <= Date.parse(entry.time));
    if (older >= 0) entries.splice(older, 0, entry);
    else if (!before.more) entries.push(entry);
  }
  return { ...before, entries, cursor: changes.cursor };
}
