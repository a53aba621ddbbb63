import { Alert, Button, Spinner } from "@patternfly/react-core";
import type { UseQueryResult } from "@tanstack/react-query";
import { useState } from "react";
import { useChecks, useClient, useLive } from "../api/session";
import type { Schemas } from "../api/types";
import { Section } from "../widgets/Section";

type Alarm = Schemas["Alarm"];

function from(query: UseQueryResult<Alarm[]>, what: string): Alarm[] {
  if (!query.isError) return query.data ?? [];
  return [{ kind: "unknown", severity: "critical", title: `Cannot load ${what}`, detail: query.error.message }];
}

const shownAtFirst = 4;

export function Alarms() {
  const { writable } = useClient();
  const [live, checks] = [useLive("/v1/alarms"), useChecks()];
  const [expanded, setExpanded] = useState(false);
  const alarms = [...from(live, "the alarms"), ...(writable ? from(checks, "the checks") : [])];
  alarms.sort((a, b) => a.severity.localeCompare(b.severity));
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
        <Alert
          key={i}
          variant={alarm.severity === "critical" ? "danger" : "warning"}
          isInline
          isPlain
          component="h3"
          title={alarm.title}
        >
          {alarm.detail && <p>{alarm.detail}</p>}
          {alarm.remedy && (
            <p>
              <strong>Remedy:</strong> {alarm.remedy}
            </p>
          )}
          {alarm.hosts && <p className="subtle">Reported by {alarm.hosts.join(", ")}</p>}
        </Alert>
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
