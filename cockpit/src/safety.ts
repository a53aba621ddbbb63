// Judges whether guests are safe. A fact that is missing yields "unknown", never "safe".
import type { LastBackup } from "./api/backups.ts";
import { isOff, type Guest, type Host, type Schemas } from "./api/types.ts";

export type Verdict = "safe" | "unsafe" | "unknown";

/** The age in days up to which a backup counts without a schedule, and up to which a test counts. */
export const recentDays = 7;
export const testedDays = 90;

/** A list is absent if it could not be loaded. */
export interface Facts {
  now: number;
  hosts?: Host[];
  capacities?: Schemas["HostCapacity"][];
  /** By the UUID of the guest. */
  backupStatus?: ReadonlyMap<string, Schemas["BackupStatus"][]>;
  lastBackup: (uuid: string) => LastBackup;
}

const within = (days: number, now: number, time?: string) => now - Date.parse(time ?? "") <= days * 86_400_000;

function runs(guest: Guest): Verdict {
  if (guest.state === "unknown") return "unknown";
  return guest.state === "running" || (isOff(guest) && guest.wanted !== "running") ? "safe" : "unsafe";
}

function restarts(guest: Guest): Verdict {
  if (!guest.ha) return isOff(guest) ? "safe" : guest.state === "unknown" ? "unknown" : "unsafe";
  if (["failed", "blocked", "unprotected"].includes(guest.ha.state)) return "unsafe";
  return ["protected", "stopped", "waiting", "restarting"].includes(guest.ha.state) ? "safe" : "unknown";
}

function isBackedUp({ uuid }: Guest, { now, backupStatus, lastBackup }: Facts): Verdict {
  const [status, { time, state, complete, unreadable }] = [backupStatus?.get(uuid), lastBackup(uuid)];
  if (state && state !== "unknown") return "unsafe";
  if (!status || unreadable) return "unknown";
  const scheduled = status.some((entry) => entry.last_success && ["ok", "due"].includes(entry.state));
  if (time && (scheduled || within(recentDays, now, time))) return "safe";
  return complete ? "unsafe" : "unknown";
}

function isTested({ uuid }: Guest, { now, backupStatus, lastBackup }: Facts): Verdict {
  const [[status] = [], { state, unreadable }] = [backupStatus?.get(uuid), lastBackup(uuid)];
  if (!status) return "unknown";
  if (state === "none" || !within(testedDays, now, status.last_tested ?? status.last_booted)) return "unsafe";
  // A policy also fails for a failed test, which does not erase the time of an earlier success.
  const doubtful = Boolean(unreadable) || state === "failed" || state === "unusable";
  return within(testedDays, now, status.last_booted) && !doubtful ? "safe" : "unknown";
}

/** Tells whether the other hosts could restart all HA guests of a host. */
export function mayFail(name: string | undefined, { hosts, capacities }: Facts): Verdict {
  const takeover = capacities?.find(({ host }) => host === name)?.takeover;
  if (takeover === "incomplete") return "unsafe";
  // The hosts are polled more often, so they show first that the capacity is out of date.
  const settled = hosts?.every(({ state, daemon }) => state === "dead" || (state === "live" && daemon));
  const live = hosts?.some((host) => host.name === name && host.state === "live");
  return settled && live && (takeover === "possible" || takeover === "no HA guests") ? "safe" : "unknown";
}

/** The questions about each guest. `title` describes the guests that are not safe. */
export const concerns = {
  down: { title: "Guests that should run but do not", judge: runs },
  ha: { title: "Guests without HA", judge: restarts },
  backup: { title: "Guests without a recent backup", judge: isBackedUp },
  test: { title: "Guests without a tested backup", judge: isTested },
  takeover: {
    title: "HA guests of hosts that must not fail",
    judge: (guest, facts) => (guest.ha && guest.host ? mayFail(guest.host, facts) : "safe"),
  },
} satisfies Record<string, { title: string; judge: (guest: Guest, facts: Facts) => Verdict }>;

export type Concern = keyof typeof concerns;

export const isConcern = (name?: string): name is Concern => Object.hasOwn(concerns, name ?? "");

/** The temporary guest of a backup test needs no protection. */
export const isPermanent = ({ name }: Guest) => !name.startsWith("virtlvm-test-");

export const judge = (concern: Concern, guest: Guest, facts: Facts): Verdict =>
  isPermanent(guest) ? concerns[concern].judge(guest, facts) : "safe";
