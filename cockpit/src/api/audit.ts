import { useQuery } from "@tanstack/react-query";
import type { Client } from "./client.ts";
import { useClient, useLive } from "./session.ts";
import type { Command, Schemas } from "./types.ts";

/** The most entries that the daemon returns at once. */
const pageSize = 10_000;

async function readAll(client: Client, signal: AbortSignal): Promise<Schemas["AuditLog"]> {
  const entries: Schemas["AuditEntry"][] = [];
  const missed = new Map<string, Schemas["MissedHost"]>();
  let until: string | undefined;
  do {
    signal.throwIfAborted();
    const page = await client.get("/v1/audit", { limit: pageSize, until });
    for (const host of page.missed ?? []) missed.set(host.host, host);
    until = page.more ? page.entries.at(-1)?.time : undefined;
    entries.push(...page.entries.filter(({ time }) => time !== until)); // the next page begins with those
  } while (until);
  return { entries, missed: [...missed.values()] };
}

/** Reads the whole audit log once, which can be long. */
export function useWholeAuditLog(enabled: boolean) {
  const client = useClient();
  return useQuery({ queryKey: ["audit", enabled], queryFn: ({ signal }) => readAll(client, signal), enabled, gcTime: 0 });
}

/** Returns the entry of a command that a person has submitted on a host. Unlike the command, it names the user behind sudo. */
export function useAuditEntry({ id, created }: Command, host?: string) {
  const until = new Date(Date.parse(created) + 1000).toISOString();
  const { data } = useLive("/v1/audit", { until, limit: 200 });
  return data?.entries.find((entry) => entry.command_id === id && entry.host === host);
}
