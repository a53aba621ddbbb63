import { current } from "../widgets/Loaded.tsx";
import { useLive } from "./session.ts";
import type { Schemas } from "./types.ts";

/** A backup, with its directory and a host that can read that. */
export type FoundBackup = Schemas["Backup"] & { dir: string; reader: string };

const timeOf = (time?: string) => Date.parse(time ?? "") || 0;

export function newestFirst(directories: Schemas["BackupDirectory"][] = []): FoundBackup[] {
  return directories
    .flatMap(({ host, dir = "", backups }) => backups.map((backup) => ({ ...backup, dir, reader: host })).reverse())
    .sort((a, b) => timeOf(b.created) - timeOf(a.created));
}

export interface LastBackup {
  time?: string;
  /** What is wrong, or why there is no time. */
  state?: "failed" | "overdue" | "unusable" | "unknown" | "none";
  /** When that backup was last found intact. */
  verified?: string;
  /** All directories have been read, so there is no later backup. */
  complete?: boolean;
  /** No backup was found, and the directory of one of its policies could not be read. */
  unreadable?: boolean;
}

/** Groups entries by the UUID of their guest, and keeps their order. */
export function byGuest<Entry extends { uuid?: string }>(entries: Entry[]): Map<string, Entry[]> {
  const groups = new Map<string, Entry[]>();
  for (const entry of entries) {
    const uuid = entry.uuid ?? "";
    if (!groups.get(uuid)?.push(entry)) groups.set(uuid, [entry]);
  }
  return groups;
}

export const latestOf = (...times: (string | undefined)[]) => times.sort((a, b) => timeOf(b) - timeOf(a))[0];

/**
 * Returns the last backup of a guest by its UUID, or that in the directory of one policy. Read-only users see only the scheduled ones.
 * With the UUID `only`, it reads no other guest.
 */
export function useLastBackups(dir?: string, only?: string): (uuid: string, policy?: string) => LastBackup {
  const statusQuery = useLive("/v1/backup/status", only ? { guest: only } : undefined);
  const directoryQuery = useLive("/v1/backups", only || dir ? { uuid: only, dir } : undefined);
  const [status = [], directories] = [current(statusQuery), current(directoryQuery)];
  const [found, statusOf] = [byGuest(newestFirst(directories)), byGuest(status)];
  const complete = directories?.every(({ problem }) => !problem);
  return (uuid, policy) => {
    const scheduled = statusOf.get(uuid)?.filter((entry) => !policy || entry.policy === policy) ?? [];
    const latest = found.get(uuid)?.find((backup) => !policy || backup.dir === scheduled[0]?.dir);
    const isBroken = ({ dir }: Schemas["BackupStatus"]) =>
      dir && directories?.some((other) => other.dir === dir && other.problem);
    const unreadable = !latest && (directoryQuery.isError || scheduled.some(isBroken));
    // A recorded success does not count if its files are known to be gone.
    const time = latestOf(latest?.created, ...(complete ? [] : scheduled.map((entry) => entry.last_success)));
    const fault = latest?.problem
      ? "unusable"
      : (["failed", "overdue"] as const).find((bad) => scheduled.some(({ state }) => state === bad));
    if (time ?? fault) return { time, state: fault, verified: latest?.verified, complete, unreadable };
    return statusQuery.isLoading || directoryQuery.isLoading ? {} : { state: complete ? "none" : "unknown" };
  };
}

export const listOmitted = (disks: Schemas["OmittedDisk"][]) =>
  disks.map(({ target, reason }) => `${target} (${reason})`).join(", ");
