import { Alert, ExpandableSection, List, ListItem } from "@patternfly/react-core";
import type { Schemas } from "../api/types.ts";
import { formatSize, formatTime } from "../format.ts";
import { Rows } from "../widgets/Listing.tsx";
import { Message, Remedies } from "../widgets/Message.tsx";
import { Facts } from "../widgets/Section.tsx";
import { Warning } from "../widgets/Warning.tsx";

const distinct = (texts: string[]) => [...new Set(texts)];

/** Keeps a name on one line, unless it is a path. */
const place = (name?: string) => name && <span className={/^(file )?\//.test(name) ? "message" : "nowrap"}>{name}</span>;

/** A guest's record is an internal volume, which follows the guest. */
const isShown = (name: string) => !/^(volume )?[^/ ]+\/virtlvm-record-/.test(name);

const isAbout = (object: string, { volume }: Schemas["PlannedVolume"]) => [`volume ${volume}`, `file ${volume}`].includes(object);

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

/** Leaves out what the tables of guests and volumes say. */
function changesOf({ changes, guests = [], volumes }: Schemas["CommandPlan"]) {
  return changes?.filter(({ object, property }) => {
    if (property === "state") return !guests.some(({ guest }) => object === `guest ${guest}`);
    if (property === "location" && volumes.some((row) => isAbout(object, row))) return false;
    return isShown(object);
  });
}

/** Leaves out the deletions that the losses list. */
function volumesOf({ volumes, losses = [] }: Schemas["CommandPlan"]) {
  const isLost = (row: Schemas["PlannedVolume"]) => row.tier === "delete" && losses.some(({ object }) => isAbout(object, row));
  return volumes.filter((row) => isShown(row.volume) && !isLost(row));
}

/** Leaves out that a guest must be stopped first, which the dialog says with its remedy. */
const notesOf = ({ notes, stop_first: stop }: Schemas["CommandPlan"]) => notes?.filter((note) => note !== stop?.note);
const remediesOf = ({ remedies, stop_first: stop }: Schemas["CommandPlan"]) =>
  remedies?.filter(({ line }) => line !== stop?.remedy.line);

function Changes({ changes }: { changes: Schemas["PlannedChange"][] }) {
  if (changes.length === 0) return null;
  return (
    <Rows
      what="changes"
      omitsEmpty
      rows={changes}
      columns={{
        Object: (row) => place(row.object),
        Property: (row) => row.property,
        From: (row) => changes.some(({ from }) => from) && valueOf(row.from),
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
      omitsEmpty
      rows={guests}
      columns={{
        Guest: (row) => place(row.guest),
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
      omitsEmpty
      rows={volumes}
      columns={{
        Volume: (row) => place(row.volume),
        Disk: (row) => [row.disk, row.guest].filter(Boolean).join(" of "),
        To: (row) => place(row.to),
        Data: effectOf,
        Reason: (row) => row.reason && <Message text={row.reason} />,
      }}
    />
  );
}

function BackupRows({ what, backups }: { what: string; backups: Schemas["PlannedBackup"][] }) {
  if (backups.length === 0) return null;
  return (
    <Rows
      what={what}
      omitsEmpty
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
          Affects: !wholeCluster && distinct(all((plan) => plan.targets).filter(isShown)).join(", "),
        }}
      />
      <Losses losses={all((plan) => plan.losses).filter(({ object }) => isShown(object))} />
      {distinct(all((plan) => plan.warnings).map(({ message }) => message)).map((message) => (
        <Warning key={message} text={message} />
      ))}
      {distinct(all(notesOf)).map((note) => (
        <Alert key={note} variant="info" isInline isPlain component="p" title={<Message text={note} />} />
      ))}
      <Remedies of={[...new Map(all(remediesOf).map((remedy) => [remedy.line, remedy])).values()]} />
      <Changes changes={all(changesOf)} />
      {(guests.length > 0 || wholeCluster) && <Guests guests={guests} />}
      <Volumes volumes={all(volumesOf)} />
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
