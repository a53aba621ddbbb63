import { Flex } from "@patternfly/react-core";
import { ActionButton } from "../actions/ActionButton";
import { createSnapshot, deleteSnapshot, revert } from "../actions/snapshots";
import { useLive } from "../api/session";
import type { Schemas } from "../api/types";
import { forest } from "../forest";
import { formatTime } from "../format";
import { Loaded } from "../widgets/Loaded";
import { Section } from "../widgets/Section";
import { State } from "../widgets/State";
import { Tree } from "../widgets/Tree";
import { Warning } from "../widgets/Warning";

function Snapshot({ guest, snapshot }: { guest: string; snapshot: Schemas["GuestSnapshot"] }) {
  return (
    <>
      <Flex columnGap={{ default: "columnGapSm" }}>
        <strong>{snapshot.name}</strong>
        {snapshot.current && <State state="current" />}
        <span className="subtle">{formatTime(snapshot.created)}</span>
        <ActionButton inline action={revert(guest, snapshot.name)} />
        <ActionButton inline action={deleteSnapshot(guest, snapshot)} />
      </Flex>
      <div>{snapshot.description}</div>
      <Warning text={snapshot.problem} />
    </>
  );
}

export function Snapshots({ guest }: { guest: string }) {
  return (
    <Section title="Snapshots" actions={<ActionButton action={createSnapshot({ name: guest })} />}>
      <Loaded query={useLive("/v1/snapshots", { guest })} what="the snapshots">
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
