import { Progress } from "@patternfly/react-core";
import type { Schemas } from "../api/types.ts";
import { formatSize } from "../format.ts";

export function Capacity({ vg, title = vg.name }: { vg: Schemas["VG"]; title?: string }) {
  if (vg.size === 0) return <p>The capacity of {vg.name} is unknown.</p>;
  const used = `${formatSize(vg.size - vg.free)} of ${formatSize(vg.size)} allocated`;
  const committed = `${Math.round(100 * vg.overcommit)}% when all thin volumes are full`;
  return (
    <Progress
      title={title}
      value={(100 * (vg.size - vg.free)) / vg.size}
      label={used}
      valueText={used}
      variant={vg.free <= vg.reserve ? "danger" : vg.overcommit > 1 ? "warning" : undefined}
      helperText={`${vg.overcommit > 1 ? "Overcommitted" : "Not overcommitted"}: ${committed}. Reserve: ${formatSize(vg.reserve)}.`}
    />
  );
}
