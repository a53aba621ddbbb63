import { Alert } from "@patternfly/react-core";
import { useMemo } from "react";
import { ActionButtons } from "../actions/ActionButton.tsx";
import { createVolume, deleteVolume, importVolume, isRecord, isTemplate, resize, toggleTemplate } from "../actions/volumes.ts";
import { useLive } from "../api/session.ts";
import type { Lock, Volume } from "../api/types.ts";
import { contains, forest } from "../forest.ts";
import { formatSize } from "../format.ts";
import { Holders } from "../widgets/Holders.tsx";
import { Link, Links } from "../widgets/Link.tsx";
import { Listing } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Message } from "../widgets/Message.tsx";
import { Facts, Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Tree } from "../widgets/Tree.tsx";

const formatOf = (volume: Volume) =>
  (volume.format ?? "raw") + (volume.thin ? ", thin" : "") + (isTemplate(volume) ? ", template" : "");

const guestsOf = (lock?: Lock) => [...new Set(lock?.hosts.flatMap((host) => host.guests))];

/** The guests that use a volume. Only the hosts that hold it know them. */
function Users({ lock }: { lock?: Lock }) {
  return (
    <>
      <Links view="guests" names={guestsOf(lock)} limit={3} />
      {(!lock || lock.known === "unknown" || lock.hosts.some((host) => host.open === "unknown")) && <State state="unknown" />}
    </>
  );
}

const purposes = new Map([
  ["snapshot", "snapshot layer"],
  ["backing", "backing image"],
]);

/** The guest that has or had a volume, whether or not it runs, and what the volume is for. */
function Owner({ volume: { guest, target, purpose = "unknown" } }: { volume: Volume }) {
  const use = purpose === "disk" ? (target ?? purpose) : (purposes.get(purpose) ?? purpose);
  return (
    <>
      {guest && <Link view="guests" name={guest} />}{" "}
      {purpose === "unknown" ? <State state="unknown" /> : <span className="subtle">{use}</span>}
    </>
  );
}

export function Volumes() {
  const locks = useLive("/v1/locks", { cluster: true });
  const all = current(locks);
  const lockOf = useMemo(() => new Map(all?.map((lock) => [lock.uuid, lock])), [all]);
  return (
    <Section title="Volumes" actions={<ActionButtons of={[createVolume, importVolume]} />}>
      <Loaded query={useLive("/v1/volumes", { purposes: true })} what="the volumes">
        {(volumes) => (
          <Listing
            what="volumes"
            rows={volumes.filter((volume) => !isRecord(volume) || volume.note)}
            id={(volume) => volume.uuid}
            text={(volume) => [
              volume.name,
              formatOf(volume),
              volume.guest,
              volume.purpose,
              ...volume.holders.map((h) => h.host),
              ...guestsOf(lockOf.get(volume.uuid)),
            ]}
            sortable={{ Allocated: (volume) => volume.size }}
            columns={{
              Name: (volume) => <Link view="volumes" name={volume.name} />,
              "Belongs to": (volume) => <Owner volume={volume} />,
              Format: formatOf,
              Allocated: (volume) =>
                formatSize(volume.size) + (volume.virtual_size ? ` of ${formatSize(volume.virtual_size)}` : ""),
              "Held by": (volume) => <Holders holders={volume.holders} known={volume.known} />,
              "Running guests": (volume) => !locks.isPending && <Users lock={lockOf.get(volume.uuid)} />,
              Note: (volume) => <Message text={volume.note} />,
            }}
          />
        )}
      </Loaded>
    </Section>
  );
}

function Chain({ volume, all }: { volume: Volume; all: Volume[] }) {
  // The listing has only the relations in LVM's tags. The volume itself was also resolved from images and definitions.
  const backingOf = (other: Volume) => (volume.children?.includes(other.name) ? volume.name : other.backing);
  const nodes = forest([volume, ...all.filter((other) => other.name !== volume.name)], backingOf).filter((node) =>
    contains(node, volume.name),
  );
  const outside = nodes[0]?.item.backing;
  return (
    <>
      <p className="subtle">Overlays are listed below their backing image.{outside && ` The chain continues in ${outside}.`}</p>
      <Tree
        nodes={nodes}
        render={(item) => (
          <>
            {item === volume ? <strong>{item.name}</strong> : <Link view="volumes" name={item.name} />}{" "}
            <span className="subtle">
              {formatOf(item)}, {formatSize(item.size)}
            </span>
          </>
        )}
      />
    </>
  );
}

export function VolumeDetails({ name }: { name: string }) {
  const query = useLive("/v1/volumes/show", { volume: name });
  const lock = useLive("/v1/locks/show", { volume: name });
  const all = useLive("/v1/volumes");
  return (
    <Loaded query={query} what={name}>
      {(volume) => (
        <>
          <Section
            title={volume.name}
            actions={
              <ActionButtons of={[resize(volume.name, volume.virtual_size), toggleTemplate(volume), deleteVolume(volume.name)]} />
            }
          >
            {volume.note && <Alert variant="info" isInline title={<Message text={volume.note} />} />}
            <Facts
              facts={{
                Format: formatOf(volume) + (volume.encrypted ? ", encrypted" : ""),
                "Virtual size": volume.virtual_size ? formatSize(volume.virtual_size) : <State state="unknown" />,
                Allocated: formatSize(volume.size),
                Used: volume.used && formatSize(volume.used),
                "Held by": <Holders holders={volume.holders} known={volume.known} />,
                "Running guests": volume.holders.length > 0 && !lock.isPending && <Users lock={current(lock)} />,
                "Used by": volume.used_by?.map((sentence) => <div key={sentence}>{sentence}</div>),
                UUID: volume.uuid,
              }}
            />
          </Section>
          <Section title="Backing chain">
            <Loaded query={all} what="the volumes">
              {(volumes) => <Chain volume={volume} all={volumes} />}
            </Loaded>
          </Section>
        </>
      )}
    </Loaded>
  );
}
