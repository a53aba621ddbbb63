import {
  queryOptions,
  useQueries,
  useQuery,
  useQueryClient,
  type Query as Cached,
  type QueryClient,
} from "@tanstack/react-query";
import { createContext, useContext, useEffect } from "react";
import { ApiError, Client } from "./client.ts";
import type { Command, GetRoute, Query } from "./types.ts";

const readWrite = new Client(true);
const readOnly = new Client(false);

export const ClientContext = createContext(readOnly);
export const useClient = () => useContext(ClientContext);

async function connect() {
  const through = async (client: Client) => ({ client, version: await client.get("/v1/version") });
  return through(readWrite).catch((error: unknown) => {
    if (error instanceof ApiError && error.kind === "timeout") throw error; // not a lack of access
    return through(readOnly);
  });
}

/** Selects the socket. Repeating this detects a stopped daemon and a change of administrative access. */
export function useConnection() {
  return useQuery({ queryKey: ["connection"], queryFn: connect, refetchInterval: 3000 });
}

// The event stream covers only this host's journal, so the rest of the cluster is polled, in seconds.
// The slow routes run LVM, or add records to the journals of other hosts.
const intervals: Partial<Record<GetRoute, number>> = {
  "/v1/access/grants": 30,
  "/v1/alarms": 10,
  "/v1/alarms/silences": 10,
  "/v1/audit": 3,
  "/v1/backups": 60,
  "/v1/backup/policies": 30,
  "/v1/backup/space": 60,
  "/v1/backup/status": 30,
  "/v1/cluster/capacity": 30,
  "/v1/ha": 15,
  "/v1/hosts/history": 15,
  "/v1/cluster/commands": 3,
  "/v1/cluster/networks": 60,
  "/v1/cluster/resources": 30,
  "/v1/cluster/settings": 30,
  "/v1/notify": 10,
  "/v1/vgs": 30,
  "/v1/space": 30,
  "/v1/commands/{id}": 1,
  "/v1/volumes": 30,
  "/v1/volumes/show": 30,
  "/v1/locks": 30,
  "/v1/locks/show": 30,
  "/v1/handoff": 30,
  "/v1/snapshots": 30,
};

// How long the last request of each route took. A busy host is asked less often, so that the page does not slow it further.
const durations = new Map<unknown, number>();
const pause = (route: unknown, seconds: number) => Math.max(1000 * seconds, 3 * (durations.get(route) ?? 0));

/** Reads a route and keeps the result up to date. */
export function useLive<Route extends GetRoute>(route: Route, parameters?: Query<Route>) {
  const client = useClient();
  return useQuery({
    queryKey: ["live", route, parameters],
    queryFn: () => {
      const began = performance.now();
      return client.get(route, parameters).finally(() => durations.set(route, Math.min(performance.now() - began, 10_000)));
    },
    refetchInterval: () => pause(route, intervals[route] ?? 5),
    enabled: client.writable || route !== "/v1/backups",
    gcTime: 0, // a view that is opened again must not begin with old data
  });
}

const commandQuery = (client: Client, id: number) =>
  queryOptions({
    queryKey: ["command", id],
    queryFn: () => client.get("/v1/commands/{id}", { id, fresh: true }),
    gcTime: 0, // a dialog must not begin with what an earlier one has read
  });

/** Follows a command of the connected host until it has ended. All `count` commands together take ten requests a second. */
export function useCommand(id: number, count: number) {
  return useQuery({
    ...commandQuery(useClient(), id),
    refetchInterval: ({ state }) => !state.data?.finished && Math.max(500, 100 * count),
  });
}

/** Tells whether all commands that useCommand follows meet a condition. The caller renders only when that changes. */
export function useEveryCommand(ids: number[], condition: (command: Command) => boolean) {
  const client = useClient();
  return useQueries({
    queries: ids.map((id) => ({ ...commandQuery(client, id), enabled: false })),
    combine: (results) => results.every(({ data }) => data && condition(data)),
  });
}

/** Checks all hosts. This runs many programs, so it repeats only on request, and when the keys of the raised alarms change. */
export function useChecks(raised?: string[]) {
  const client = useClient();
  return useQuery({
    queryKey: ["checks", raised],
    queryFn: () => client.get("/v1/check/alarms"),
    enabled: client.writable && raised !== undefined,
    staleTime: Infinity,
  });
}

/** Returns a function that reloads every live query. A burst of calls causes one more request, not one each. */
function refresher(cache: QueryClient): () => void {
  const outdated = new Set<Cached>();
  const busy = new Set<Cached>();
  async function reload(query: Cached) {
    outdated.add(query);
    if (busy.has(query)) return;
    busy.add(query);
    while (outdated.delete(query)) {
      await cache.invalidateQueries({ queryKey: query.queryKey, exact: true });
      await new Promise((resolve) => setTimeout(resolve, pause(query.queryKey[1], 1)));
    }
    busy.delete(query);
  }
  return () => {
    if (cockpit.hidden) return; // the queries are reloaded when the page becomes visible
    for (const query of cache.getQueryCache().findAll({ queryKey: ["live"] })) void reload(query);
  };
}

/** Reloads the live queries whenever the daemon reports an event. A user who may not read events only polls. */
export function useEvents(mayRead: boolean) {
  const client = useClient();
  const cache = useQueryClient();
  useEffect(() => {
    if (!mayRead) return undefined;
    const refresh = refresher(cache);
    let mounted = true;
    const follow = () => client.follow(refresh, () => setTimeout(reconnect, 2000));
    let close = follow();
    function reconnect() {
      if (!mounted) return;
      close = follow();
      refresh();
    }
    return () => {
      mounted = false;
      close();
    };
  }, [cache, client, mayRead]);
}
