import { useNow } from "../clock.ts";
import type { Facts } from "../safety.ts";
import { current } from "../widgets/Loaded.tsx";
import { byGuest, useLastBackups } from "./backups.ts";
import { useLive } from "./session.ts";

/** Gathers what the verdicts need. `loading` tells which facts have not arrived or failed yet. */
export function useFacts(): Facts & { loading: { hosts: boolean; backups: boolean } } {
  const [hosts, capacities] = [useLive("/v1/hosts"), useLive("/v1/cluster/capacity")];
  const [status, directories] = [useLive("/v1/backup/status"), useLive("/v1/backups")];
  const entries = current(status);
  return {
    now: useNow(60_000),
    hosts: current(hosts),
    capacities: current(capacities),
    backupStatus: entries && byGuest(entries),
    lastBackup: useLastBackups(),
    loading: { hosts: hosts.isLoading || capacities.isLoading, backups: status.isLoading || directories.isLoading },
  };
}
