import { Alert, Progress } from "@patternfly/react-core";
import type { Drive, Schemas } from "../api/types.ts";
import { formatDuration } from "../format.ts";

type Copy = Schemas["DiskCopy"];

const descriptions: Record<Copy["state"], string> = {
  copying: "copying",
  waiting: "waiting until the guest runs and its source is available",
  changed: "its source has changed, so the guest cannot continue",
  complete: "copied",
};

function DiskCopy({ target, copy: { state, done = 0, total, left } }: { target: string; copy: Copy }) {
  const text = `${target}: ${descriptions[state]}${left ? `, ${formatDuration(left)} left` : ""}`;
  return total ? <Progress size="sm" title={text} value={(100 * done) / total} /> : <div>{text}</div>;
}

function verdictOf(copies: Copy[]) {
  if (copies.some(({ state }) => state === "changed")) return { variant: "danger", title: "The copy has failed" } as const;
  if (copies.every(({ state }) => state === "complete")) {
    return { variant: "success", title: "All disks are copied; the source is no longer needed" } as const;
  }
  const isImport = copies.some(({ kind }) => kind === "import");
  const title = isImport ? "Keep the source, and keep the old guest off" : "Keep the backup";
  return { variant: "info", title: `${title}, until all disks are copied` } as const;
}

/** Shows the copies behind a guest that was started from a backup, or from the disks of another hypervisor. */
export function DiskCopies({ drives = [] }: { drives?: Drive[] }) {
  const copies = drives.flatMap(({ copy }) => copy ?? []);
  if (copies.length === 0) return null;
  return (
    <Alert isInline component="h3" {...verdictOf(copies)}>
      {drives.map(({ target, copy }) => copy && <DiskCopy key={target} target={target} copy={copy} />)}
      <div className="message">{copies.flatMap(({ sources }) => sources ?? []).join(", ")}</div>
    </Alert>
  );
}
