import { ExpandableSection } from "@patternfly/react-core";
import { Table, Tbody, Td, Th, Thead, Tr } from "@patternfly/react-table";
import { ApiError } from "../api/client.ts";
import { useClient, useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { formatTime } from "../format.ts";
import { Loaded } from "../widgets/Loaded.tsx";
import { Message } from "../widgets/Message.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";
import { WithheldHistory } from "../widgets/WithheldHistory.tsx";

/** The steps of both hosts in one sequence, corrected for the offset of each host's clock. */
const stepsOf = ({ source, destination }: Schemas["Migration"]) =>
  [source, destination]
    .flatMap((lane) => lane.steps.map((step) => ({ ...step, lane, time: Date.parse(step.at) - (lane.ahead ?? 0) / 1e6 })))
    .sort((a, b) => a.time - b.time);

function Timeline({ migration }: { migration: Schemas["Migration"] }) {
  const [lanes, steps] = [[migration.source, migration.destination], stepsOf(migration)];
  const [first] = steps;
  return (
    <Table variant="compact" borders={false} gridBreakPoint="" className="timeline" aria-label="Steps of the lock handoff">
      <Thead>
        <Tr>
          <Th>Time</Th>
          {lanes.map((lane, i) => (
            <Th key={i} modifier="wrap">
              {lane.host} ({i === 0 ? "source" : "destination"}) <State state={lane.label ?? lane.state} />
            </Th>
          ))}
        </Tr>
      </Thead>
      <Tbody>
        {steps.map((step, row) => (
          <Tr key={row}>
            <Td modifier="nowrap">+{((step.time - (first?.time ?? 0)) / 1000).toFixed(1)} s</Td>
            {lanes.map((lane, i) => (
              <Td key={i} className="lane">
                {lane === step.lane && (
                  <>
                    <strong>{step.label}</strong>{" "}
                    <span className="subtle">
                      <Message text={step.detail} />
                    </span>
                  </>
                )}
              </Td>
            ))}
          </Tr>
        ))}
      </Tbody>
    </Table>
  );
}

/** The result and any problem are always visible, and the steps on request. */
function Migration({ migration }: { migration: Schemas["Migration"] }) {
  const { source, destination, summary } = migration;
  const [first] = stepsOf(migration);
  return (
    <div>
      <p>
        From {source.host} to {destination.host}
        {first && `, ${formatTime(first.at)}`}: {summary}
      </p>
      {[source, destination].map(({ host, problem }, i) => (
        <Warning key={i} text={problem && `${host}: ${problem}`} />
      ))}
      <ExpandableSection toggleText="Handoff steps">
        <Timeline migration={migration} />
      </ExpandableSection>
    </div>
  );
}

export function Migrations({ guest }: { guest: string }) {
  return useClient().writable ? <Recorded guest={guest} /> : <WithheldHistory title="Live migrations" />;
}

function Recorded({ guest }: { guest: string }) {
  const handoff = useLive("/v1/handoff", { guest });
  return (
    <Section title="Live migrations">
      {handoff.error instanceof ApiError && handoff.error.kind === "not_found" ? (
        <p className="subtle">No migration of this guest to or from the connected host is recorded.</p>
      ) : (
        <Loaded query={handoff} what="the migrations">
          {({ migrations }) => migrations.map((migration) => <Migration key={migration.attempt} migration={migration} />)}
        </Loaded>
      )}
    </Section>
  );
}
