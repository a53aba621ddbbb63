// Keeps the newest entries of the log up to date.
import type { Schemas } from "./api/types.ts";

type Log = Schemas["Log"];

/** Adds the entries that have arrived or changed since an earlier answer, and keeps the `limit` newest. */
export function mergeLog(before: Log, changes: Log, limit: number): Log {
  const changed = new Set(changes.entries.map(({ id }) => id));
  // An entry of a host that was out of reach can be older than those that are shown.
  const entries = [...changes.entries, ...before.entries.filter(({ id }) => !changed.has(id))];
  const positions = new Map(before.entries.map(({ id }, position) => [id, position]));
  const positionOf = (id: string) => positions.get(id) ?? -1;
  entries.sort((a, b) => Date.parse(b.time) - Date.parse(a.time) || positionOf(a.id) - positionOf(b.id));
  return { ...changes, entries: entries.slice(0, limit), more: Boolean(before.more) || entries.length > limit };
}
