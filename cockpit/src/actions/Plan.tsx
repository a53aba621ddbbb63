import type { CommandRequest, Schemas } from "../api/types";
import { formatSize } from "../format";
import { Rows } from "../widgets/Listing";
import { Facts } from "../widgets/Section";

export function Plan({ plan, request }: { plan: Schemas["CommandPlan"]; request: CommandRequest }) {
  const size = "size" in request.args && request.args.size;
  return (
    <>
      <Facts
        facts={{ Command: plan.kind, "Runs on": plan.host, Affects: plan.targets.join(", "), Size: size && formatSize(size) }}
      />
      {plan.guests && (
        <Rows
          what="affected guests"
          rows={plan.guests}
          id={(row) => row.guest}
          columns={{ Guest: (row) => row.guest, From: (row) => row.from, To: (row) => row.to, Reason: (row) => row.reason }}
        />
      )}
      {plan.volumes.length > 0 && (
        <Rows
          what="affected volumes"
          rows={plan.volumes}
          id={(row) => `${row.volume} ${row.to}`}
          columns={{
            Volume: (row) => row.volume,
            To: (row) => row.to,
            Copies: (row) => (row.bytes ? formatSize(row.bytes) : "nothing"),
            Reason: (row) => row.reason,
          }}
        />
      )}
    </>
  );
}
