import { useLive } from "../api/session";
import { formatTime } from "../format";
import { href } from "../route";
import { Listing } from "../widgets/Listing";
import { Loaded } from "../widgets/Loaded";
import { Message } from "../widgets/Message";
import { State } from "../widgets/State";
import { Warning } from "../widgets/Warning";

const limit = 500;

/** What people have done on all hosts. */
export function Audit() {
  return (
    <Loaded query={useLive("/v1/audit", { limit })} what="the audit log">
      {({ entries, more, missed = [] }) => (
        <>
          {more && <p className="subtle">The {limit} newest entries. For older ones, run virtlvm audit.</p>}
          {missed.map(({ host, problem }) => (
            <Warning key={host} text={`The entries of ${host} are missing: ${problem}`} />
          ))}
          <Listing
            what="entries"
            rows={entries.map((entry, index) => ({ ...entry, index }))}
            id={(entry) => entry.index}
            text={(entry) => [entry.command, entry.user, entry.host, entry.object, entry.result, ...(entry.guests ?? [])]}
            secondary={["Detail"]}
            columns={{
              Time: (entry) => <time>{formatTime(entry.time)}</time>,
              User: ({ user, origin }) => (
                <>
                  {user ?? <span className="subtle">unknown</span>}
                  {origin && ` (${origin})`}
                </>
              ),
              Host: (entry) => <span className="nowrap">{entry.host}</span>,
              Command: ({ command, command_id, host, plan }) => (
                <span className="nowrap">
                  {command_id ? <a href={href("commands", command_id, host)}>{command}</a> : command}
                  {plan && " (dry run)"}
                </span>
              ),
              Object: (entry) => <span className="message">{entry.object}</span>,
              Result: (entry) => <State state={entry.result} />,
              Detail: (entry) => <Message text={entry.detail} />,
            }}
          />
        </>
      )}
    </Loaded>
  );
}
