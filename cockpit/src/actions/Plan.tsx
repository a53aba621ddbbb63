import { Alert } from "@patternfly/react-core";
import type { CommandRequest, Schemas } from "../api/types";
import { formatSize } from "../format";
import { Rows } from "../widgets/Listing";
import { Message } from "../widgets/Message";
import { Facts } from "../widgets/Section";

const distinct = (texts: string[]) => [...new Set(texts)];

/** Keeps a host name on one line. */
const place = (name = "") => <span className={name.includes("/") ? undefined : "nowrap"}>{name}</span>;

const effectOf = ({ tier, bytes }: Schemas["PlannedVolume"]) =>
  tier === "delete" ? "deleted" : bytes ? `up to ${formatSize(bytes)} to copy` : tier === "stays" ? "kept" : "nothing to copy";

/** The plans of commands of one type. */
export function Plan({ plans, request }: { plans: Schemas["CommandPlan"][]; request: CommandRequest }) {
  const size = "size" in request.args && request.args.size;
  const wholeCluster = request.kind.startsWith("cluster.");
  const guests = plans.flatMap((plan) => plan.guests ?? []);
  const volumes = plans.flatMap((plan) => plan.volumes);
  return (
    <>
      <Facts
        facts={{
          Command: request.kind,
          "Runs on": distinct(plans.map((plan) => plan.host)).join(", "),
          Affects: !wholeCluster && distinct(plans.flatMap((plan) => plan.targets)).join(", "),
          Size: size && formatSize(size),
        }}
      />
      {distinct(plans.flatMap((plan) => plan.notes ?? [])).map((note) => (
        <Alert key={note} variant="info" isInline isPlain component="p" title={<Message text={note} />} />
      ))}
      {(guests.length > 0 || wholeCluster) && (
        <Rows
          what="affected guests"
          rows={guests}
          id={(row) => guests.indexOf(row)}
          columns={{
            Guest: (row) => row.guest,
            From: (row) => place(row.from),
            To: (row) => place(row.to),
            Reason: (row) => <Message text={row.reason} />,
          }}
        />
      )}
      {volumes.length > 0 && (
        <Rows
          what="affected volumes"
          rows={volumes}
          id={(row) => volumes.indexOf(row)}
          columns={{
            Volume: (row) => row.volume,
            To: (row) => place(row.to),
            Data: effectOf,
            Reason: (row) => <Message text={row.reason} />,
          }}
        />
      )}
    </>
  );
}
