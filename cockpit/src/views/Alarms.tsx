import { Alert, Button, Spinner } from "@patternfly/react-core";
import type { UseQueryResult } from "@tanstack/react-query";
import { useState } from "react";
import { checkAlarms, guestAlarms, hostAlarms, statusAlarms, type Alarm } from "../alarms";
import { useChecks, useClient, useLive } from "../api/session";
import { Section } from "../widgets/Section";

function from<T>(query: UseQueryResult<T>, what: string, derive: (data: T) => Alarm[]): Alarm[] {
  if (!query.isError) return query.data ? derive(query.data) : [];
  return [
    { severity: "danger", title: `${what} cannot be determined`, detail: query.error.message, remedy: 'Run "virtlvm check".' },
  ];
}

const shownAtFirst = 4;

export function Alarms() {
  const { writable } = useClient();
  const [status, hosts, guests, checks] = [
    useLive("/v1/status"),
    useLive("/v1/hosts"),
    useLive("/v1/cluster/guests"),
    useChecks(),
  ];
  const [expanded, setExpanded] = useState(false);
  const alarms = [
    ...from(hosts, "The state of the hosts", hostAlarms),
    ...from(status, "The status of this host", statusAlarms),
    ...from(guests, "The state of the guests", (cluster) => guestAlarms(cluster.guests)),
    ...(writable ? from(checks, "The result of the checks", checkAlarms) : []),
  ].sort((a, b) => a.severity.localeCompare(b.severity));
  const loading = [status, hosts, guests, checks].some((query) => query.isLoading);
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
        <Alert key={i} variant={alarm.severity} isInline isPlain component="h3" title={alarm.title}>
          {alarm.detail && <p>{alarm.detail}</p>}
          <p>
            <strong>Remedy:</strong> {alarm.remedy}
          </p>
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
