import { current } from "../widgets/Loaded";
import { useLive } from "./session";
import type { Schemas } from "./types";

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
}

/** Returns the last backup of a guest by its UUID. Read-only users see only the scheduled ones. */
export function useLastBackups(dir?: string): (uuid: string) => LastBackup {
  const [statusQuery, directoryQuery] = [useLive("/v1/backup/status"), useLive("/v1/backups", dir ? { dir } : undefined)];
  const [status = [], directories] = [current(statusQuery), current(directoryQuery)];
  const found = newestFirst(directories);
  const complete = directories?.every(({ problem }) => !problem);
  return (uuid) => {
    const latest = found.find((backup) => backup.uuid === uuid);
    const scheduled = status.filter((entry) => entry.uuid === uuid);
    // A recorded success does not count if its files are known to be gone.
    const times = [latest?.created, ...(complete ? [] : scheduled.map((entry) => entry.last_success))];
    const [time] = times.sort((a, b) => timeOf(b) - timeOf(a));
    const fault = latest?.problem
      ? "unusable"
      : (["failed", "overdue"] as const).find((bad) => scheduled.some(({ state }) => state === bad));
    if (time ?? fault) return { time, state: fault };
    return statusQuery.isLoading || directoryQuery.isLoading ? {} : { state: complete ? "none" : "unknown" };
  };
}
