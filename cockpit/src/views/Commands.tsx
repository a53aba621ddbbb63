import { Switch } from "@patternfly/react-core";
import { useState } from "react";
import { useLive } from "../api/session";
import { formatTime } from "../format";
import { CommandProgress, resultOf } from "../widgets/CommandProgress";
import { Link } from "../widgets/Link";
import { Listing, Rows } from "../widgets/Listing";
import { Loaded } from "../widgets/Loaded";
import { Facts, Section } from "../widgets/Section";
import { State } from "../widgets/State";

const limit = 500;

export function Commands() {
  const [steps, setSteps] = useState(false);
  // An unfinished command can be older than the newest entries.
  const open = useLive("/v1/commands", { state: ["open"], submitted: !steps }).data ?? [];
  return (
    <Section
      title="Commands"
      actions={<Switch label="Show steps and queries" isChecked={steps} onChange={(_, on) => setSteps(on)} />}
    >
      <p className="subtle">
        The unfinished and the {limit} newest commands that were submitted on or run by the connected host.
      </p>
      <Loaded query={useLive("/v1/commands", { limit, submitted: !steps })} what="the commands">
        {(newest) => (
          <Listing
            what="commands"
            rows={[...new Map([...open, ...newest].map((command) => [command.id, command])).values()]}
            id={(command) => command.id}
            text={(command) => [
              String(command.id),
              command.kind,
              resultOf(command),
              command.executor,
              command.cause,
              ...command.targets,
            ]}
            columns={{
              ID: (command) => <Link view="commands" name={command.id} />,
              Started: (command) => <time>{formatTime(command.created)}</time>,
              Command: (command) => command.kind,
              Targets: (command) => command.targets.join(", "),
              State: (command) => <State state={resultOf(command)} />,
              Result: (command) => <CommandProgress command={command} />,
            }}
          />
        )}
      </Loaded>
    </Section>
  );
}

export function CommandDetails({ id }: { id: number }) {
  return (
    <Loaded query={useLive("/v1/commands/{id}", { id, fresh: true })} what={`command ${id}`}>
      {(command) => (
        <>
          <Section title={`Command ${id}: ${command.kind}`}>
            <Facts
              facts={{
                State: <State state={resultOf(command)} />,
                Result: <CommandProgress command={command} />,
                Targets: command.targets.join(", "),
                "Submitted on": command.origin,
                "Runs on": command.executor,
                "Started by": command.cause,
                "Cancelled by": command.cancelled,
                Arguments: command.args && <code>{JSON.stringify(command.args)}</code>,
                Program: command.argv.length > 0 && <code>{command.argv.join(" ")}</code>,
                "Error output": command.stderr && <code>{command.stderr}</code>,
              }}
            />
          </Section>
          <Section title="History">
            <Rows
              what="state changes"
              rows={(command.history ?? []).map((change, index) => ({ ...change, index }))}
              id={(change) => change.index}
              columns={{
                Time: (change) => <time>{formatTime(change.time)}</time>,
                State: (change) => change.to,
                Cause: (change) => change.cause,
              }}
            />
          </Section>
        </>
      )}
    </Loaded>
  );
}
