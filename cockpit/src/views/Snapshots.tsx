import { Flex } from "@patternfly/react-core";
import { ActionButton, ActionButtons } from "../actions/ActionButton.tsx";
import { createSnapshot, deleteSnapshot, pruneSnapshots, revert, revertRunning } from "../actions/snapshots.ts";
import { useLive } from "../api/session.ts";
import type { Guest, Schemas } from "../api/types.ts";
import { forest } from "../forest.ts";
import { formatTime } from "../format.ts";
import { Age } from "../widgets/Age.tsx";
import { Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Tree } from "../widgets/Tree.tsx";
import { Warning } from "../widgets/Warning.tsx";

function Snapshot({ guest, snapshot }: { guest: Guest; snapshot: Schemas["GuestSnapshot"] }) {
  const revertTo = guest.state === "running" ? revertRunning : revert;
  return (
    <>
      <Flex columnGap={{ default: "columnGapSm" }}>
        <strong>{snapshot.name}</strong>
        {snapshot.current && <State state="current" />}
        <span className="subtle">{formatTime(snapshot.created)}</span>
        {snapshot.expires && (
          <span className="subtle">
            expires <Age time={snapshot.expires} />
          </span>
        )}
        <ActionButton inline action={revertTo(guest.name, snapshot.name)} />
        <ActionButton inline action={deleteSnapshot(guest.name, snapshot)} />
      </Flex>
      <div>{snapshot.description}</div>
      <Warning text={snapshot.problem} />
    </>
  );
}

export function Snapshots({ guest }: { guest: Guest }) {
  return (
    <Section title="Snapshots" actions={<ActionButtons of={[createSnapshot(guest), pruneSnapshots(guest)]} />}>
      <Loaded query={useLive("/v1/snapshots", { guest: guest.name })} what="the snapshots">
        {(all) =>
          all.length === 0 ? (
            <p className="subtle">No snapshots</p>
          ) : (
            <Tree
              nodes={forest(all, (snapshot) => snapshot.parent)}
              render={(snapshot) => <Snapshot guest={guest} snapshot={snapshot} />}
            />
          )
        }
      </Loaded>
    </Section>
  );
}
