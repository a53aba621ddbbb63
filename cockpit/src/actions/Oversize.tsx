import { useLive } from "../api/session.ts";
import { formatSize } from "../format.ts";
import { current } from "../widgets/Loaded.tsx";
import { Warning } from "../widgets/Warning.tsx";
import type { Planned } from "./submission.ts";

function Comparison({ size, planned: { plan } }: { size: number; planned: Planned }) {
  const managed = current(useLive("/v1/status"))?.vgs.filter((vg) => vg.in_scope) ?? [];
  const objects = [...plan.targets, ...(plan.changes ?? []).map(({ object }) => object.replace(/^volume /, ""))];
  const named = managed.filter((vg) => objects.some((object) => object.startsWith(`${vg.name}/`)));
  const [largest] = (named.length > 0 ? named : managed).sort((a, b) => b.size - a.size);
  if (!largest || size <= largest.size) return null;
  const group = `volume group ${largest.name}, which has ${formatSize(largest.size)}`;
  return <Warning text={`${formatSize(size)} is more than all of ${group}. Guests are paused when it is full.`} />;
}

/** Warns of a size that is probably mistyped. A thin volume may have any size, so the daemon accepts it. */
export function Oversize({ planned }: { planned: Planned }) {
  const { args } = planned.request;
  return "size" in args && args.size ? <Comparison size={args.size} planned={planned} /> : null;
}
