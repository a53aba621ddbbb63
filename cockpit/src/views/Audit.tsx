import { useState } from "react";
import { useIsDelegate } from "../api/access.ts";
import { useWholeAuditLog } from "../api/audit.ts";
import { useConnection, useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { formatTime } from "../format.ts";
import { href } from "../route.ts";
import { Listing } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Message } from "../widgets/Message.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";

const limit = 500;

/** A delegate can open only the commands of the connected host. */
function CommandLink({ entry: { command, command_id: id, host } }: { entry: Schemas["AuditEntry"] }) {
  const isLocal = useConnection().data?.version.host === host;
  const isReadable = !useIsDelegate() || isLocal;
  return id && isReadable ? <a href={href("commands", id, isLocal ? undefined : host)}>{command}</a> : command;
}

/** What people have done on all hosts. */
export function Audit() {
  const [isSearching, setSearching] = useState(false);
  const newest = useLive("/v1/audit", { limit });
  const whole = useWholeAuditLog(isSearching && Boolean(newest.data?.more));
  return (
    <Loaded query={current(whole) ? whole : newest} what="the audit log">
      {({ entries, more, missed = [] }) => (
        <>
          {more && (
            <p className="subtle">
              The {limit} newest entries. {whole.isFetching ? "Reading the older ones." : "A search also covers the older ones."}
            </p>
          )}
          <Warning text={whole.isError && `Cannot search the older entries: ${whole.error.message}`} />
          {missed.map(({ host, problem }) => (
            <Warning key={host} text={`The entries of ${host} are missing: ${problem}`} />
          ))}
          <Listing
            what="entries"
            rows={entries.map((entry, index) => ({ ...entry, index }))}
            id={(entry) => entry.index}
            text={({ command, user, origin, host, object, result, detail, guests = [] }) => [
              ...[command, user, origin, host, object, result, detail],
              ...guests,
            ]}
            onSearch={setSearching}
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
              Command: (entry) => (
                <span className="nowrap">
                  <CommandLink entry={entry} />
                  {entry.plan && " (dry run)"}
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
