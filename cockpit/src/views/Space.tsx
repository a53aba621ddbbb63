// What the volume groups hold, and what can be freed.
import { ActionButton } from "../actions/ActionButton.tsx";
import { compact, deleteVolume, prune } from "../actions/volumes.ts";
import { useLive } from "../api/session.ts";
import type { Schemas, Volume } from "../api/types.ts";
import { formatSize } from "../format.ts";
import { Link } from "../widgets/Link.tsx";
import { Listing, Rows } from "../widgets/Listing.tsx";
import { Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { Warning } from "../widgets/Warning.tsx";

type Gain = Schemas["SpaceGain"] & { vg: string };

function Means({ kind, what, volume }: Gain) {
  return (
    <span className="message">
      {kind === "delete" && volume && (
        <>
          <Link view="volumes" name={volume} />:{" "}
        </>
      )}
      {what}
    </span>
  );
}

function Remedy({ kind, vg, volume, guest }: Gain) {
  if (kind === "prune") return <ActionButton inline action={prune(vg)} />;
  if (kind === "compact" && volume) return <ActionButton inline action={compact(volume)} />;
  if (kind === "delete" && volume) return <ActionButton inline action={{ ...deleteVolume(volume), destination: undefined }} />;
  return guest ? <Link view="guests" name={guest} /> : null;
}

function Gains({ gains }: { gains: Gain[] }) {
  if (gains.length === 0) return <p className="subtle">Nothing can be freed.</p>;
  return (
    <Rows
      what="ways to free space"
      rows={gains}
      id={(gain) => `${gain.vg} ${gain.command}`}
      columns={{
        "Can be freed": (gain) => formatSize(gain.bytes),
        In: (gain) => gain.vg,
        By: (gain) => <Means {...gain} />,
        Actions: (gain) => <Remedy {...gain} />,
      }}
    />
  );
}

function Breakdown({ groups }: { groups: Schemas["VGSpace"][] }) {
  const gains = groups.flatMap(({ vg, gains }) => gains.map((gain) => ({ ...gain, vg })));
  gains.sort((a, b) => b.bytes - a.bytes);
  return (
    <>
      <Rows
        what="volume groups"
        rows={groups}
        id={(group) => group.vg}
        columns={{
          "Volume group": (group) => group.vg,
          Free: (group) => formatSize(group.free),
          Disks: (group) => formatSize(group.disks),
          Snapshots: (group) => formatSize(group.snapshots),
          Templates: (group) => formatSize(group.templates),
          Leftovers: (group) => formatSize(group.leftovers),
          Unattached: (group) => formatSize(group.unattached),
          Other: (group) => formatSize(group.other),
        }}
      />
      {groups.map((group) => (
        <Warning key={group.vg} text={group.problem && `${group.vg}: ${group.problem}`} />
      ))}
      <Gains gains={gains} />
    </>
  );
}

export function Space() {
  return (
    <Section title="Space">
      <Loaded query={useLive("/v1/space")} what="the use of the space">
        {(groups) => <Breakdown groups={groups} />}
      </Loaded>
    </Section>
  );
}

/** Sums up the volumes of each guest as `virtlvm vg space --by guest` does, the largest first. */
function sharesOf(volumes: Volume[]) {
  const shares = new Map<string, Record<"disks" | "snapshots" | "other" | "total", number>>();
  for (const { guest, purpose, size } of volumes) {
    if (!guest || purpose === "template" || purpose === "internal") continue;
    const share = shares.get(guest) ?? { disks: 0, snapshots: 0, other: 0, total: 0 };
    share[purpose === "disk" ? "disks" : purpose === "snapshot" ? "snapshots" : "other"] += size;
    share.total += size;
    shares.set(guest, share);
  }
  return [...shares].map(([guest, share]) => ({ guest, ...share })).sort((a, b) => b.total - a.total);
}

export function SpaceByGuest() {
  return (
    <Section title="Space by guest">
      <Loaded query={useLive("/v1/volumes", { purposes: true })} what="the volumes">
        {(volumes) => (
          <>
            <Warning
              text={volumes.some(({ purpose }) => purpose === "unknown") && "The guests of some volumes cannot be determined."}
            />
            <Listing
              what="guests"
              rows={sharesOf(volumes)}
              id={(share) => share.guest}
              text={(share) => [share.guest]}
              sortable={{ Disks: (share) => share.disks, Snapshots: (share) => share.snapshots, Total: (share) => share.total }}
              columns={{
                Guest: (share) => <Link view="guests" name={share.guest} />,
                Disks: (share) => formatSize(share.disks),
                Snapshots: (share) => formatSize(share.snapshots),
                Other: (share) => formatSize(share.other),
                Total: (share) => formatSize(share.total),
              }}
            />
          </>
        )}
      </Loaded>
    </Section>
  );
}
