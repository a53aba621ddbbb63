// Tells the outage of a host as a sequence of steps.
import type { Outage, Schemas } from "./api/types.ts";
import { formatSpan } from "./format.ts";

export interface Step {
  /** Absent if it is unknown. */
  time?: string;
  tone: "bad" | "neutral" | "good";
  /** The names with which the text begins, if it concerns guests. */
  guests?: string[];
  text: string;
}

const secondsBetween = (from: string, to: string) => Math.max(Date.parse(to) - Date.parse(from), 0) / 1000;

const beginnings: Record<string, string> = { "host.silent": "stopped answering", "host.shutdown": "was shut down" };

/** Returns a text such as "kvm-a failed". */
export const titleOf = ({ host, type }: Outage) => `${host} ${beginnings[type] ?? "failed"}`;

/** Returns the seconds of an outage that has ended. */
export const lengthOf = ({ began, noticed, ended }: Outage) => (ended ? secondsBetween(began ?? noticed, ended) : undefined);

function fateOf({ name, crashed, fate, on, time, down_seconds: down }: Schemas["OutageGuest"]): Step {
  const where = on ? ` on ${on}` : "";
  const after = down ? ` after an outage of ${formatSpan(down)}` : "";
  const step = (tone: Step["tone"], text: string) => ({ time, tone, guests: [name], text });
  switch (fate) {
    case "restarted":
      return step("good", `was restarted${where}${after}`);
    case "started":
      return step("good", `was started by a command${where}${after}`);
    case "moved":
      return step("good", `was migrated${on ? ` to ${on}` : ""}`);
    case "survived":
      return step("good", "kept running");
    case "down":
      return step("bad", crashed ? "was not restarted" : "was stopped, and not started again");
    default:
      return step("neutral", "may still be running; its state is unknown");
  }
}

/** Returns the steps after the beginning, in order. The crashes come first, and the fates without a time last. */
export function stepsOf(outage: Outage, next?: Outage): Step[] {
  const { host, began, noticed, expired, booted, ended, guests = [] } = outage;
  const fates = guests.map(fateOf);
  const crashes = guests.filter(({ crashed }) => crashed).map(({ name }) => name);
  // The expiry can be recorded after a restart, which has found it by itself.
  const isExpiryLate = fates.some(({ time = "" }) => Date.parse(time) < Date.parse(expired ?? ""));
  const timed: Step[] = [
    ...(began ? [{ time: noticed, tone: "neutral", text: "The outage was noticed" } as const] : []),
    ...(expired && !isExpiryLate ? [{ time: expired, tone: "neutral", text: `The leases of ${host} had expired` } as const] : []),
    ...(booted ? [{ time: booted, tone: "neutral", text: `${host} booted` } as const] : []),
    ...fates.filter(({ time }) => time),
  ];
  // An outage also ends where the next begins, as when a silent host fails.
  const isContinued = ended !== undefined && next !== undefined && Date.parse(next.began ?? next.noticed) <= Date.parse(ended);
  const length = formatSpan(lengthOf(outage) ?? 0);
  if (isContinued) timed.push({ time: ended, tone: "bad", text: `Its next outage began after ${length}` });
  else if (ended) timed.push({ time: ended, tone: "good", text: `${host} returned after ${length}` });
  timed.sort((a, b) => Date.parse(a.time ?? "") - Date.parse(b.time ?? ""));

  return [
    ...(crashes.length > 0 ? [{ tone: "bad" as const, guests: crashes, text: "crashed" }] : []),
    ...timed,
    ...fates.filter(({ time }) => !time),
    ...(ended ? [] : [{ tone: "bad", text: `${host} has not returned` } as const]),
  ];
}
