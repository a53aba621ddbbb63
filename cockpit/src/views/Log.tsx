import { Button, Flex, Label, SearchInput, Switch, TextInput, type LabelProps } from "@patternfly/react-core";
import { useState } from "react";
import { useIsDelegate, useMayAct } from "../api/access.ts";
import { useLog, type LogFilter } from "../api/log.ts";
import { useConnection } from "../api/session.ts";
import type { LogEntry, Schemas } from "../api/types.ts";
import { useDebounced } from "../clock.ts";
import { formatSpan, formatTime } from "../format.ts";
import { useRemembered } from "../remembered.ts";
import { href } from "../route.ts";
import { Rows } from "../widgets/Listing.tsx";
import { Loaded } from "../widgets/Loaded.tsx";
import { Message } from "../widgets/Message.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";
import { WithheldHistory } from "../widgets/WithheldHistory.tsx";

/** More rows would slow the page down. The search and the time lead to the others. */
const mostRows = 1000;

const colors = new Map<string, LabelProps["color"]>([
  ...["host.failed", "guest.crashed", "backup.failed", "log.lost"].map((type) => [type, "red"] as const),
  ...["host.silent", "guest.paused", "alarm.raised"].map((type) => [type, "orange"] as const),
  ...["host.returned", "guest.restarted", "guest.resumed", "alarm.cleared"].map((type) => [type, "green"] as const),
]);

/** A delegate can open only the commands of the connected host. */
function Type({ entry: { type, event, plan, command_id: id, host } }: { entry: LogEntry }) {
  const isLocal = useConnection().data?.version.host === host;
  const isReadable = !useIsDelegate() || isLocal;
  if (event) {
    return (
      <Label isCompact variant="outline" color={colors.get(type) ?? "grey"}>
        {type}
      </Label>
    );
  }
  return (
    <span className="nowrap">
      {id && isReadable ? <a href={href("commands", id, isLocal ? undefined : host)}>{type}</a> : type}
      {plan && " (dry run)"}
    </span>
  );
}

function Detail({ entry: { type, detail, down_seconds: down, repeats, outage } }: { entry: LogEntry }) {
  const state = type.startsWith("alarm.") ? "raised" : "down";
  const notes = [down && `${state} for ${formatSpan(down)}`, repeats && `${repeats} times`].filter(Boolean);
  return (
    <>
      {detail && <Message text={detail} />}
      {notes.length > 0 && <span className="subtle">({notes.join(", ")}) </span>}
      {outage && <a href={href("hosts", outage.host)}>Timeline</a>}
    </>
  );
}

function describeGap({ host, since, problem }: Schemas["LogGap"]) {
  return `The entries of ${host}${since ? ` since ${formatTime(since)}` : ""} may be missing: ${problem}`;
}

/** The newest entries, `step` more at each request. */
function Entries({ filter, step }: { filter: Omit<LogFilter, "limit">; step: number }) {
  const [limit, setLimit] = useState(step);
  const query = useLog({ ...filter, limit });
  return (
    <Loaded query={query} what="the log">
      {({ entries, more, gaps = [] }) => (
        <div className="log stack" aria-busy={query.isPlaceholderData}>
          {gaps.map((gap, i) => (
            <Warning key={i} text={describeGap(gap)} />
          ))}
          <Rows
            what={filter.text ? "matching entries" : "entries"}
            rows={entries}
            id={(entry) => entry.id}
            columns={{
              Time: (entry) => <time dateTime={entry.time}>{formatTime(entry.time)}</time>,
              Host: (entry) => <span className="nowrap">{entry.host}</span>,
              User: ({ event, user = "unknown", origin }) => !event && (origin ? `${user} (${origin})` : user),
              Type: (entry) => <Type entry={entry} />,
              Object: ({ object }) => object && <span className="object">{object}</span>,
              Result: ({ result }) => result && <State state={result} />,
              Detail: (entry) => <Detail entry={entry} />,
            }}
          />
          {more && limit < mostRows && (
            <div>
              <Button variant="link" isInline onClick={() => setLimit(limit + step)}>
                Show older entries
              </Button>
            </div>
          )}
          {more && limit >= mostRows && <p className="subtle">For older entries, search the log, or set an earlier time.</p>}
        </div>
      )}
    </Loaded>
  );
}

/** Converts the value of a field for a local time. The minute that it names is included. */
function endOfMinute(local: string) {
  const time = new Date(Date.parse(local) + 59_999);
  return time.getFullYear() <= 9999 ? time.toISOString() : undefined; // also if the field is empty
}

/** What people have done and what has happened, on all hosts. */
export function Log() {
  const [search, setSearch] = useRemembered("search of log", "");
  const [onlyPeople, setOnlyPeople] = useRemembered("people of log", false);
  const [until, setUntil] = useRemembered("end of log", "");
  const filter = { text: useDebounced(search.trim()), until: endOfMinute(useDebounced(until)), onlyPeople };
  if (!useMayAct()) return <WithheldHistory title="Log" />;
  return (
    <Section title="Log">
      <Flex alignItems={{ default: "alignItemsCenter" }} gap={{ default: "gapMd" }}>
        <div>
          <SearchInput
            aria-label="Search the log"
            placeholder="Search the log"
            value={search}
            onChange={(_, value) => setSearch(value)}
            onClear={() => setSearch("")}
          />
        </div>
        <label className="labelled">
          Until <TextInput aria-label="Until" type="datetime-local" value={until} onChange={(_, value) => setUntil(value)} />
        </label>
        <Switch id="only-people" label="Only what people did" isChecked={onlyPeople} onChange={(_, on) => setOnlyPeople(on)} />
      </Flex>
      <Entries filter={filter} step={100} />
    </Section>
  );
}

/** The part of the log that concerns one guest or host. */
export function History(filter: Pick<LogFilter, "guest" | "uuid" | "on">) {
  if (!useMayAct()) return <WithheldHistory title="History" />;
  return (
    <Section title="History">
      <Entries filter={filter} step={20} />
    </Section>
  );
}
