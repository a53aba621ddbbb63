// Derives the overview's alarms from the responses of the API.
import type { Guest, Host, Schemas, Status } from "./api/types";

export interface Alarm {
  severity: "danger" | "warning";
  title: string;
  detail?: string;
  remedy: string;
}

const danger = (title: string, remedy: string, detail?: string): Alarm => ({ severity: "danger", title, detail, remedy });
const warning = (title: string, remedy: string, detail?: string): Alarm => ({ severity: "warning", title, detail, remedy });

export function statusAlarms({ host, ...status }: Status): Alarm[] {
  const diagnose = `Run "virtlvm check" on ${host}.`;
  const { skipped } = status.commands;
  // The daemon also lists these failures as problems.
  const specific = [status.database, status.lockd, ...status.vgs.map((vg) => vg.stuck)].filter((text) => text !== "ok");
  const others = status.problems.filter((problem) => !specific.some((text) => text && problem.includes(text)));
  return [
    status.break_glass &&
      danger(`Guests on ${host} start without protection`, "Remove the break-glass file when the emergency is over."),
    status.database !== "ok" && danger(`The journal of ${host} is not working`, diagnose, status.database),
    status.lockd !== "ok" && danger(`The lock manager of ${host} is not working`, diagnose, status.lockd),
    !status.ready && warning(`virtlvmd on ${host} is still starting`, `If this lasts, read "journalctl -u virtlvmd".`),
    skipped > 0 &&
      danger(`Unresolved commands on ${host}: ${skipped}`, `Inspect their targets, then run "virtlvm command resolve".`),
    status.spool.broken > 0 && warning(`Hook events on ${host} are unreadable`, diagnose),
    ...others.map((problem) => danger(`Problem on ${host}`, diagnose, problem)),
    ...status.vgs.map(
      (vg) => vg.stuck && danger(`${vg.name} is not responding on ${host}`, "Check the paths to the SAN.", vg.stuck),
    ),
    ...status.pending.map((p) =>
      warning(
        `${p.volume} is not in its required lock mode`,
        `virtlvmd retries. If this lasts, run "virtlvm lock show ${p.volume}".`,
        p.reason,
      ),
    ),
  ].filter((alarm) => typeof alarm === "object");
}

export function hostAlarms(hosts: Host[]): Alarm[] {
  return hosts.flatMap(({ name, state, problem, daemon }) => {
    if (state === "fail") {
      return danger(
        `${name} has stopped renewing its leases`,
        "Check its power and SAN paths. Its volumes remain locked until the leases expire.",
      );
    }
    if (state === "dead") return danger(`${name} is down`, "Start its guests elsewhere, and restart it unless it was removed.");
    if (problem ?? !daemon) return warning(`${name} is unreachable`, `Check the host, and run "virtlvm peer test".`, problem);
    return [];
  });
}

export function guestAlarms(guests: Guest[]): Alarm[] {
  return guests.flatMap(({ name, ha, problem }) => {
    if (ha?.state === "failed" || ha?.state === "blocked") {
      return danger(`${name} cannot be restarted automatically`, "Remove the cause, then start the guest.", ha.detail);
    }
    return problem
      ? warning(`Guest ${name} needs attention`, `Run "virtlvm guest list --cluster" after removing the cause.`, problem)
      : [];
  });
}

/** Returns one alarm for a result that several hosts report alike. */
export function checkAlarms(reports: Schemas["CheckReport"][]): Alarm[] {
  const hosts = new Map<string, { result: Schemas["CheckResult"]; names: string[] }>();
  for (const { host, results } of reports) {
    for (const result of results.filter(({ state }) => state === "FAIL" || state === "WARN")) {
      const key = JSON.stringify(result);
      hosts.set(key, { result, names: [...(hosts.get(key)?.names ?? []), host] });
    }
  }
  return [...hosts.values()].map(({ result, names }) =>
    (result.state === "FAIL" ? danger : warning)(
      `Check ${result.id} on ${names.join(", ")}: ${result.title}`,
      result.fix ?? `Run "virtlvm check" on ${names.join(", ")}.`,
      result.detail,
    ),
  );
}
