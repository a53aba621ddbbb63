import { Alert } from "@patternfly/react-core";
import { Caption, Table, Tbody, Td, Th, Thead, Tr } from "@patternfly/react-table";
import { ApiError } from "../api/client";
import { useLive } from "../api/session";
import type { Schemas } from "../api/types";
import { formatTime } from "../format";
import { Loaded } from "../widgets/Loaded";
import { Message } from "../widgets/Message";
import { Section } from "../widgets/Section";
import { State } from "../widgets/State";

/** The steps of both hosts in one sequence, corrected for the offset of each host's clock. */
function Timeline({ migration }: { migration: Schemas["Migration"] }) {
  const lanes = [migration.source, migration.destination];
  const steps = lanes
    .flatMap((lane) => lane.steps.map((step) => ({ ...step, lane, time: Date.parse(step.at) - (lane.ahead ?? 0) / 1e6 })))
    .sort((a, b) => a.time - b.time);
  const [first] = steps;
  return (
    <Table variant="compact" borders={false} gridBreakPoint="" className="timeline">
      <Caption>
        From {migration.source.host} to {migration.destination.host}
        {first && `, ${formatTime(first.at)}`}: {migration.summary}
      </Caption>
      <Thead>
        <Tr>
          <Th>Time</Th>
          {lanes.map((lane, i) => (
            <Th key={i} modifier="wrap">
              {lane.host} ({i === 0 ? "source" : "destination"}) <State state={lane.label ?? lane.state} />
              {lane.problem && <Alert variant="warning" isInline isPlain title={lane.problem} />}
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

export function Migrations({ guest }: { guest: string }) {
  const handoff = useLive("/v1/handoff", { guest });
  return (
    <Section title="Live migrations">
      {handoff.error instanceof ApiError && handoff.error.kind === "not_found" ? (
        <p className="subtle">No migration of this guest to or from the connected host is recorded.</p>
      ) : (
        <Loaded query={handoff} what="the migrations">
          {({ migrations }) => migrations.map((migration) => <Timeline key={migration.attempt} migration={migration} />)}
        </Loaded>
      )}
    </Section>
  );
}
