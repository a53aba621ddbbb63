import { ExpandableSection } from "@patternfly/react-core";
import { useState } from "react";
import { useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { formatSize, formatTime } from "../format.ts";
import { href } from "../route.ts";
import { Rows } from "../widgets/Listing.tsx";
import { Loaded } from "../widgets/Loaded.tsx";
import { Facts, Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";

function Guests({ space: { guests, dir } }: { space: Schemas["BackupSpace"] }) {
  const [isShown, show] = useState(false); // there can be hundreds
  return (
    <ExpandableSection toggleText="By guest" isExpanded={isShown} onToggle={(_, on) => show(on)}>
      {isShown && (
        <Rows
          what={`guests in ${dir}`}
          rows={[...guests].sort((a, b) => b.used - a.used)}
          columns={{
            Guest: ({ guest, uuid, deleted }) => (
              <>
                {uuid ? <a href={href("backups", uuid, dir)}>{guest}</a> : guest} {deleted && <State state="deleted" />}
              </>
            ),
            Backups: (share) => share.backups,
            Used: (share) => formatSize(share.used),
          }}
        />
      )}
    </ExpandableSection>
  );
}

function Directory({ space }: { space: Schemas["BackupSpace"] }) {
  const { dir, size, free, used, policies, measured, low, problem } = space;
  return (
    <div role="group" aria-label={dir} className="stack">
      <strong className="message">{dir}</strong>
      <Warning text={problem} />
      <Warning text={low && "It lacks room for three runs of its policies."} />
      <Facts
        facts={{
          Free: measured && size > 0 ? `${formatSize(free)} of ${formatSize(size)}` : <State state="unknown" />,
          Backups: measured && formatSize(used),
          Policies:
            measured &&
            policies.map((share) => (
              <div key={share.policy}>
                {share.policy}: {formatSize(share.used)}, and about {formatSize(share.next_run)} more in its next run
              </div>
            )),
          Measured: problem && measured && formatTime(measured),
        }}
      />
      {measured && <Guests space={space} />}
    </div>
  );
}

export function BackupSpace() {
  return (
    <Section title="Space">
      <Loaded query={useLive("/v1/backup/space")} what="the space of the backups">
        {(all) =>
          all.length === 0 ? (
            <p className="subtle">No policy has a directory</p>
          ) : (
            all.map((space) => <Directory key={space.dir} space={space} />)
          )
        }
      </Loaded>
    </Section>
  );
}
