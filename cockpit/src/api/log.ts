import { keepPreviousData, useQuery, useQueryClient } from "@tanstack/react-query";
import { mergeLog, newest } from "../log.ts";
import { useAccess } from "./access.ts";
import type { Client } from "./client.ts";
import { useClient } from "./session.ts";
import type { LogEntry, Schemas } from "./types.ts";

type Log = Schemas["Log"];

/** The most entries that the daemon returns at once. */
const mostEntries = 10_000;

/**
 * The milliseconds after which the entries are read anew. The changes lack the gaps, the entries of hosts with release 0.6.0,
 * and the news that an entry no longer matches.
 */
const rereadAfter = 20_000;

/** `readAt` is the browser's time at which all entries were read. */
type Followed = Log & { readAt: number };

export interface LogFilter {
  guest?: string;
  /** Leaves out the entries about another guest that has had the same name. */
  uuid?: string;
  /** A host. */
  on?: string;
  text?: string;
  until?: string;
  onlyPeople?: boolean;
  limit: number;
}

/** Applies the parts of a filter that the daemon does not know. */
function isWanted(entry: LogEntry, { guest = "", uuid, onlyPeople }: LogFilter) {
  const isNamesake = uuid !== undefined && (entry.uuids?.[guest] ?? uuid) !== uuid;
  return !isNamesake && !(onlyPeople && entry.event);
}

async function read(client: Client, filter: LogFilter, limit: number, after?: number): Promise<Log> {
  const { guest, on, text, until } = filter;
  const log = await client.get("/v1/log", { guest, on, text, until, limit, after });
  return { ...log, entries: log.entries.filter((entry) => isWanted(entry, filter)) };
}

async function readNewest(client: Client, filter: LogFilter): Promise<Followed> {
  for (let limit = filter.limit; ; limit = Math.min(10 * limit, mostEntries)) {
    const log = await read(client, filter, limit);
    const isEnough = !log.more || log.entries.length >= filter.limit || limit === mostEntries;
    if (isEnough) return { ...newest(log, filter.limit), readAt: performance.now() };
  }
}

async function update(client: Client, filter: LogFilter, before: Followed): Promise<Followed> {
  if (performance.now() - before.readAt > rereadAfter) return readNewest(client, filter);
  const changes = await read(client, filter, filter.limit, before.cursor);
  if (changes.more) return readNewest(client, filter);
  return { ...newest(mergeLog(before, changes), filter.limit), readAt: before.readAt };
}

/** Reads the newest entries that match, and then only what changes. Those of the previous filter remain until then. */
export function useLog(filter: LogFilter) {
  const client = useClient();
  const cache = useQueryClient();
  const granted = useAccess().guests.map(({ uuid }) => uuid);
  const queryKey = ["live", "/v1/log", filter, client.writable, granted];
  return useQuery({
    queryKey,
    queryFn: () => {
      const { status, data } = cache.getQueryState<Followed>(queryKey) ?? {};
      return status === "success" && data ? update(client, filter, data) : readNewest(client, filter);
    },
    refetchInterval: 3000,
    placeholderData: keepPreviousData,
    gcTime: 0,
  });
}
