import { Alert, Button, Spinner } from "@patternfly/react-core";
import type { UseQueryResult } from "@tanstack/react-query";
import { useState } from "react";
import { ActionButton } from "../actions/ActionButton.tsx";
import { silence, unsilence } from "../actions/notifications.ts";
import { unreported } from "../alarms.ts";
import { useChecks, useClient, useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { formatTime } from "../format.ts";
import { Remedies } from "../widgets/Message.tsx";
import { Section } from "../widgets/Section.tsx";

type Alarm = Schemas["Alarm"];

function from(query: UseQueryResult<Alarm[]>, what: string): Alarm[] {
  if (!query.isError) return query.data ?? [];
  return [{ kind: "unknown", severity: "critical", title: `Cannot load ${what}`, detail: query.error.message }];
}

/** `checked` is the time of a finding of the checks, which causes no notification. */
function Entry({ alarm, checked }: { alarm: Alarm; checked?: number }) {
  const { key, severity, title, detail, remedy, remedies, hosts, since, silenced_until: until } = alarm;
  const notes = [
    since && `Since ${formatTime(since)}.`,
    checked && `Found by the check of ${formatTime(new Date(checked).toISOString())}.`,
    hosts && `Reported by ${hosts.join(", ")}.`,
    until && `Silenced until ${formatTime(until)}.`,
  ];
  return (
    <Alert variant={severity === "critical" ? "danger" : "warning"} isInline isPlain component="h3" title={title}>
      {detail && (
        <p>
          {detail}
          {!remedy && <Remedies of={remedies} />}
        </p>
      )}
      {remedy && (
        <p>
          <strong>Remedy:</strong> {remedy}
          <Remedies of={remedies} />
        </p>
      )}
      <p className="subtle">
        {notes.filter(Boolean).join(" ")}{" "}
        {checked === undefined && key && <ActionButton inline action={until ? unsilence(key) : silence(key)} />}
      </p>
    </Alert>
  );
}

const isSilenced = (alarm: Alarm) => Number(Boolean(alarm.silenced_until));

const shownAtFirst = 4;

export function Alarms() {
  const { writable } = useClient();
  const live = useLive("/v1/alarms");
  const [expanded, setExpanded] = useState(false);
  const raised = from(live, "the alarms");
  const checks = useChecks(live.isFetched ? raised.map(({ key, kind }) => key ?? kind).sort() : undefined);
  const alarms = [...raised, ...(writable ? unreported(from(checks, "the checks"), raised) : [])];
  alarms.sort((a, b) => isSilenced(a) - isSilenced(b) || a.severity.localeCompare(b.severity));
  const loading = live.isLoading || checks.isLoading;
  const checkAgain = writable && (
    <Button
      variant="secondary"
      size="sm"
      isLoading={checks.isFetching}
      isDisabled={checks.isFetching}
      onClick={() => void checks.refetch()}
    >
      Check again
    </Button>
  );
  return (
    <Section title="Alarms" actions={checkAgain}>
      {alarms.slice(0, expanded ? undefined : shownAtFirst).map((alarm, i) => (
        <Entry key={i} alarm={alarm} checked={raised.includes(alarm) ? undefined : checks.dataUpdatedAt} />
      ))}
      {alarms.length > shownAtFirst && (
        <Button variant="link" isInline aria-expanded={expanded} onClick={() => setExpanded(!expanded)}>
          {expanded ? "Show fewer alarms" : `Show all ${alarms.length} alarms`}
        </Button>
      )}
      {alarms.length === 0 &&
        (loading ? (
          <Spinner size="md" aria-label="Loading the alarms" />
        ) : (
          <Alert variant="success" isInline isPlain component="h3" title="No alarms" />
        ))}
      {!writable && <p className="subtle">The configuration checks need administrative access and have not been run.</p>}
    </Section>
  );
}
