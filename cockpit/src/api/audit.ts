import { useLive } from "./session.ts";
import type { Command } from "./types.ts";

/** Returns the entry of a command that a person has submitted on a host. Unlike the command, it names the user behind sudo. */
export function useAuditEntry({ id, created }: Command, host?: string) {
  const until = new Date(Date.parse(created) + 1000).toISOString();
  const { data } = useLive("/v1/audit", { until, limit: 200 });
  return data?.entries.find((entry) => entry.command_id === id && entry.host === host);
}
