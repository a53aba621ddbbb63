import { Alert, ExpandableSection, List, ListItem } from "@patternfly/react-core";
import type { Schemas } from "../api/types.ts";
import { formatSize, formatTime } from "../format.ts";
import { Rows } from "../widgets/Listing.tsx";
import { Message, Remedies } from "../widgets/Message.tsx";
import { Facts } from "../widgets/Section.tsx";
import { Warning } from "../widgets/Warning.tsx";

const distinct = (texts: string[]) => [...new Set(texts)];

/** Keeps a host name on one line. */
const place = (name = "") => <span className={name.includes("/") ? "message" : "nowrap"}>{name}</span>;

const valueOf = (text?: string) => (text ? <span className="message">{text}</span> : <span className="subtle">none</span>);

const detailOf = (text?: string) => text && <div className="subtle message">{text}</div>;

const effectOf = ({ tier, bytes }: Schemas["PlannedVolume"]) =>
  tier === "delete" ? "deleted" : bytes ? `up to ${formatSize(bytes)} to copy` : tier === "stays" ? "kept" : "nothing to copy";

function Losses({ losses }: { losses: Schemas["PlannedLoss"][] }) {
  if (losses.length === 0) return null;
  return (
    <Alert variant="warning" isInline component="h2" title="This is lost">
      <List aria-label="losses">
        {losses.map(({ object, what, detail }, i) => (
          <ListItem key={i}>
            <strong>{object}</strong>: {what} {detail && `(${detail})`}
          </ListItem>
        ))}
      </List>
    </Alert>
  );
}

/** Leaves out what the table of guests says. */
const changesOf = ({ changes, guests = [] }: Schemas["CommandPlan"]) =>
  changes?.filter(({ object, property }) => property !== "state" || !guests.some(({ guest }) => object === `guest ${guest}`));

/** Leaves out that a guest must be stopped first, which the dialog says with its remedy. */
const notesOf = ({ notes, stop_first: stop }: Schemas["CommandPlan"]) => notes?.filter((note) => note !== stop?.note);
const remediesOf = ({ remedies, stop_first: stop }: Schemas["CommandPlan"]) =>
  remedies?.filter(({ line }) => line !== stop?.remedy.line);

function Changes({ changes }: { changes: Schemas["PlannedChange"][] }) {
  if (changes.length === 0) return null;
  return (
    <Rows
      what="changes"
      rows={changes}
      columns={{
        Object: (row) => <span className="message">{row.object}</span>,
        Property: (row) => <span className="message">{row.property}</span>,
        From: (row) => valueOf(row.from),
        To: (row) => (
          <>
            {valueOf(row.to)} {detailOf(row.detail)}
          </>
        ),
      }}
    />
  );
}

function Guests({ guests }: { guests: Schemas["PlannedGuest"][] }) {
  return (
    <Rows
      what="affected guests"
      rows={guests}
      columns={{
        Guest: (row) => row.guest,
        From: (row) => place(row.from),
        To: (row) => place(row.to),
        Reason: ({ reason, to, hosts = [] }) => (
          <>
            <Message text={reason} />
            {hosts
              .filter(({ host }) => host !== to)
              .map((other) => (
                <div key={other.host} className="subtle">
                  <Message text={`${other.fit ? "Also possible on" : "Not on"} ${other.host}: ${other.reason}`} />
                </div>
              ))}
          </>
        ),
      }}
    />
  );
}

function Volumes({ volumes }: { volumes: Schemas["PlannedVolume"][] }) {
  if (volumes.length === 0) return null;
  return (
    <Rows
      what="affected volumes"
      rows={volumes}
      columns={{
        Volume: (row) => place(row.volume),
        Disk: (row) => [row.disk, row.guest].filter(Boolean).join(" of "),
        To: (row) => place(row.to),
        Data: effectOf,
        Reason: (row) => <Message text={row.reason} />,
      }}
    />
  );
}

function BackupRows({ what, backups }: { what: string; backups: Schemas["PlannedBackup"][] }) {
  if (backups.length === 0) return null;
  return (
    <Rows
      what={what}
      rows={backups}
      columns={{
        Backup: (row) => row.id,
        Created: (row) => row.created && formatTime(row.created),
        Policy: (row) => row.policy,
        Result: (row) => <Message text={row.keep ? ["kept", row.reason].filter(Boolean).join(": ") : "deleted"} />,
      }}
    />
  );
}

/** The many backups that stay must not bury those that go. */
function Backups({ backups }: { backups: Schemas["PlannedBackup"][] }) {
  const deleted = backups.filter(({ keep }) => !keep);
  const kept = backups.filter(({ keep }) => keep);
  if (deleted.length === 0 || kept.length === 0) return <BackupRows what="affected backups" backups={backups} />;
  return (
    <>
      <BackupRows what="affected backups" backups={deleted} />
      <ExpandableSection toggleText={`Backups that are kept: ${kept.length}`}>
        <BackupRows what="kept backups" backups={kept} />
      </ExpandableSection>
    </>
  );
}

/** Shows all that the plans of commands of one type say. */
export function Plan({ plans }: { plans: Schemas["CommandPlan"][] }) {
  const all = <Entry,>(of: (plan: Schemas["CommandPlan"]) => Entry[] | undefined) => plans.flatMap((plan) => of(plan) ?? []);
  const kind = plans[0]?.kind ?? "";
  const wholeCluster = kind.startsWith("cluster.");
  const guests = all((plan) => plan.guests);
  return (
    <>
      <Facts
        facts={{
          Command: kind,
          "Runs on": distinct(plans.map((plan) => plan.host)).join(", "),
          Affects: !wholeCluster && distinct(all((plan) => plan.targets)).join(", "),
        }}
      />
      <Losses losses={all((plan) => plan.losses)} />
      {distinct(all((plan) => plan.warnings).map(({ message }) => message)).map((message) => (
        <Warning key={message} text={message} />
      ))}
      {distinct(all(notesOf)).map((note) => (
        <Alert key={note} variant="info" isInline isPlain component="p" title={<Message text={note} />} />
      ))}
      <Remedies of={[...new Map(all(remediesOf).map((remedy) => [remedy.line, remedy])).values()]} />
      <Changes changes={all(changesOf)} />
      {(guests.length > 0 || wholeCluster) && <Guests guests={guests} />}
      <Volumes volumes={all((plan) => plan.volumes)} />
      <Backups backups={all((plan) => plan.backups)} />
      {plans.map(
        ({ definition }, i) =>
          definition && (
            <ExpandableSection key={i} toggleText="Definition">
              <pre className="file-name">{definition}</pre>
            </ExpandableSection>
          ),
      )}
    </>
  );
}
