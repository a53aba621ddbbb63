import { ActionButtons } from "../actions/ActionButton.tsx";
import { addDisk, attach, detach, insert, insertFile, moveDisks, volumeOf } from "../actions/disks.ts";
import { resize } from "../actions/volumes.ts";
import { useLive } from "../api/session.ts";
import type { Drive, Guest, Schemas } from "../api/types.ts";
import { formatSize } from "../format.ts";
import { href } from "../route.ts";
import { Holders } from "../widgets/Holders.tsx";
import { Link } from "../widgets/Link.tsx";
import { Rows } from "../widgets/Listing.tsx";
import { current } from "../widgets/Loaded.tsx";
import { Meter } from "../widgets/Meter.tsx";
import { Section } from "../widgets/Section.tsx";

/** Sums up drives. One that is not thin counts as full. */
export function describeUse(drives: Drive[]): string {
  const total = (of: (drive: Drive) => number | undefined) =>
    drives.reduce((sum, drive) => sum + (of(drive) ?? drive.allocated ?? 0), 0);
  const size = total((drive) => drive.size);
  if (size === 0) return "";
  return drives.some(({ used }) => used) ? `${formatSize(total(({ used }) => used))} of ${formatSize(size)}` : formatSize(size);
}

function actionsOf(guest: Guest, drive: Drive, drives: Drive[]) {
  const volume = volumeOf(drive);
  if (drive.device === "cdrom")
    return [drive.source ? detach(guest, drive) : insert(guest, drive, drives), insertFile(guest, drive)];
  return volume ? [resize(volume, drive.size), detach(guest, drive)] : [];
}

function Source({ drive }: { drive: Drive }) {
  const volume = volumeOf(drive);
  if (volume) return <Link view="volumes" name={volume} />;
  return <span className="message">{drive.source ?? (drive.device === "cdrom" ? "empty" : "not a volume or file")}</span>;
}

function Template({ name, volume, replaced }: Schemas["DriveTemplate"]) {
  return (
    <div className="subtle">
      linked to {replaced && "an earlier image of "}template <a href={href("volumes", volume)}>{name}</a>
    </div>
  );
}

function HeldBy({ volume }: { volume: string }) {
  const lock = current(useLive("/v1/locks/show", { volume }));
  return lock && <Holders holders={lock.hosts} known={lock.known} />;
}

export function Disks({ guest, drives }: { guest: Guest; drives: Drive[] }) {
  return (
    <Section title="Disks" actions={<ActionButtons of={[addDisk(guest), attach(guest, drives), moveDisks(guest)]} />}>
      <Rows
        what="disks"
        rows={drives}
        id={(drive) => drive.target}
        secondary={["Format"]}
        columns={{
          Drive: ({ target, device }) => <span className="nowrap">{target + (device === "cdrom" ? " (CD)" : "")}</span>,
          Source: (drive) => (
            <>
              <Source drive={drive} /> {drive.template && <Template {...drive.template} />}
            </>
          ),
          Format: (drive) => [drive.format, drive.encrypted && "encrypted"].filter(Boolean).join(", "),
          Use: (drive) =>
            drive.used && drive.size ? (
              <Meter name={`Use of ${drive.target}`} used={drive.used} total={drive.size} text={describeUse([drive])} />
            ) : (
              describeUse([drive])
            ),
          Allocated: ({ allocated }) => allocated && formatSize(allocated),
          "Held by": (drive) => {
            const volume = volumeOf(drive);
            return volume && <HeldBy volume={volume} />;
          },
          Actions: (drive) => <ActionButtons inline of={actionsOf(guest, drive, drives)} />,
        }}
      />
    </Section>
  );
}
