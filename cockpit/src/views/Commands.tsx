import { ToggleGroup, ToggleGroupItem } from "@patternfly/react-core";
import { useAuditEntry } from "../api/audit.ts";
import { useConnection, useLive } from "../api/session.ts";
import type { Command, Schemas } from "../api/types.ts";
import { formatTime } from "../format.ts";
import { useRemembered } from "../remembered.ts";
import { href } from "../route.ts";
import { CommandProgress, resultOf } from "../widgets/CommandProgress.tsx";
import { Listing, Rows } from "../widgets/Listing.tsx";
import { Loaded } from "../widgets/Loaded.tsx";
import { Message } from "../widgets/Message.tsx";
import { Facts, Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";
import { withUserNames } from "../wording.ts";

const limit = 100;

/** Lists the unfinished commands first, and then the newest. */
function merge(hosts: Schemas["HostCommands"][]) {
  return hosts
    .flatMap(({ host, commands }) => commands.map((command) => ({ ...command, host })))
    .sort((a, b) => Number(!b.finished) - Number(!a.finished) || Date.parse(b.created) - Date.parse(a.created));
}

const abridge = (names: string[]) =>
  names.length > 3 ? `${names.slice(0, 2).join(", ")} and ${names.length - 2} more` : names.join(", ");

const modes = ["All commands", "Steps and queries"] as const;

export function Commands() {
  const [mode, setMode] = useRemembered<(typeof modes)[number]>("mode of commands", "All commands");
  const actions = (
    <ToggleGroup isCompact aria-label="Entries">
      {modes.map((text) => (
        <ToggleGroupItem key={text} text={text} isSelected={mode === text} onChange={() => setMode(text)} />
      ))}
    </ToggleGroup>
  );
  return (
    <Section title="Commands" actions={actions}>
      <Journal steps={mode === "Steps and queries"} />
    </Section>
  );
}

function Journal({ steps }: { steps: boolean }) {
  return (
    <>
      <p className="subtle">The unfinished and the {limit} newest commands of each live host.</p>
      <Loaded query={useLive("/v1/cluster/commands", { limit, submitted: !steps })} what="the commands">
        {(hosts) => (
          <>
            {hosts.map(({ host, problem }) => (
              <Warning key={host} text={problem && `Cannot list the commands of ${host}: ${problem}`} />
            ))}
            <Listing
              what="commands"
              rows={merge(hosts)}
              id={(command) => `${command.host} ${command.id}`}
              text={(command) => [
                String(command.id),
                command.kind,
                resultOf(command),
                command.host,
                withUserNames(command.cause),
                ...command.targets,
              ]}
              secondary={["Targets"]}
              columns={{
                Command: ({ id, host, kind }) => (
                  <a className="nowrap" href={href("commands", id, host)}>
                    {kind}
                  </a>
                ),
                Host: (command) => <span className="nowrap">{command.executor ?? command.host}</span>,
                Started: (command) => <time>{formatTime(command.created)}</time>,
                Targets: (command) => <span className="message">{abridge(command.targets)}</span>,
                State: (command) => <State state={resultOf(command)} />,
                Result: (command) => <CommandProgress command={command} host={command.host} />,
              }}
            />
          </>
        )}
      </Loaded>
    </>
  );
}

function Submitter({ command, host }: { command: Command; host?: string }) {
  const connected = useConnection().data?.version.host;
  const entry = useAuditEntry(command, host ?? connected);
  if (!entry?.user) return withUserNames(command.cause);
  return entry.origin ? `${entry.user} (${entry.origin})` : entry.user;
}

export function CommandDetails({ id, host }: { id: number; host?: string }) {
  return (
    <Loaded query={useLive("/v1/commands/{id}", { id, host, fresh: true })} what={`command ${id}`}>
      {(command) => (
        <>
          <Section title={`Command ${id}${host ? ` of ${host}` : ""}: ${command.kind}`}>
            <Facts
              facts={{
                State: <State state={resultOf(command)} />,
                Result: <CommandProgress command={command} host={host} />,
                Targets: command.targets.join(", "),
                "Submitted on": command.origin,
                "Runs on": command.executor,
                "Started by": <Submitter command={command} host={host} />,
                "Cancelled by": withUserNames(command.cancelled ?? ""),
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
                Cause: (change) => <Message text={change.cause} />,
              }}
            />
          </Section>
        </>
      )}
    </Loaded>
  );
}
