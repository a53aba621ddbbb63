import type { Schemas } from "./api/types.ts";

type Alarm = Schemas["Alarm"];

/** This check lists the raised alarms. */
const listsAlarms = "check/virtlvm.problems";

/** Returns the findings of the checks, each only for the hosts on which no raised alarm reports the same check. */
export function unreported(findings: Alarm[], raised: Alarm[]): Alarm[] {
  const keys = new Set(raised.map(({ key }) => key));
  return findings.flatMap((finding) => {
    const check = finding.key?.replace("check/", "") ?? "";
    if (finding.key === listsAlarms || keys.has(`cluster/${check}`)) return [];
    const hosts = finding.hosts?.filter((host) => !keys.has(`check/${host}/${check}`));
    return hosts?.length === 0 ? [] : { ...finding, hosts };
  });
}
