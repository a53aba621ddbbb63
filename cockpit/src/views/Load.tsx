import { Spinner } from "@patternfly/react-core";
import type { ReactNode } from "react";
import { useLoad, type Load } from "../api/load.ts";
import { isOff, type Guest } from "../api/types.ts";
import { formatDuration } from "../format.ts";
import { gapsOf } from "../load.ts";
import { Rows } from "../widgets/Listing.tsx";
import { currentValue, guestMeasures, hostMeasures, LoadFigure, LoadPlot, type Measure } from "../widgets/LoadPlot.tsx";
import { Section } from "../widgets/Section.tsx";
import { Warning } from "../widgets/Warning.tsx";

/** One table column for each measure. */
export const loadColumns = <Row, Cell>(measures: Measure[], cell: (row: Row, measure: Measure) => Cell) =>
  Object.fromEntries(measures.map((measure) => [measure, (row: Row) => cell(row, measure)]));

/** Explains the gaps of one guest, or all. */
export function LoadProblems({ guest }: { guest?: Guest }) {
  const load = useLoad();
  const hosts = load?.latest.filter(({ host }) => host === (guest?.host ?? host)) ?? [];
  return (
    <>
      <Warning text={load?.problem && `Cannot measure the load: ${load.problem}`} />
      {hosts
        .flatMap((host) => gapsOf(host, guest?.uuid))
        .map((gap) => (
          <Warning key={gap} text={gap} />
        ))}
    </>
  );
}

function LoadSection({ guest, children }: { guest?: Guest; children: (load: Load) => ReactNode }) {
  const load = useLoad();
  return (
    <Section title="Load" actions={load && <span className="subtle">Last {formatDuration(load.span / 1000)}</span>}>
      {load ? children(load) : <Spinner size="md" aria-label="Measuring the load" />}
      {guest && <ProcessorUnit />}
      <LoadProblems guest={guest} />
    </Section>
  );
}

export function HostsLoad({ hosts }: { hosts: string[] }) {
  return (
    <LoadSection>
      {(load) => (
        <div className="even">
          <Rows
            what="load of the hosts"
            rows={hosts}
            id={(host) => host}
            columns={{
              Host: (host) => <strong>{host}</strong>,
              ...loadColumns(hostMeasures, (host: string, measure) => (
                <LoadPlot measure={measure} span={load.span} {...load.hosts.get(host)} />
              )),
            }}
          />
        </div>
      )}
    </LoadSection>
  );
}

export function GuestLoad({ guest }: { guest: Guest }) {
  if (isOff(guest)) return null;
  return (
    <LoadSection guest={guest}>
      {(load) => (
        <div className="tiles small">
          {guestMeasures.map((measure) => (
            <div key={measure} role="group" aria-label={measure}>
              <strong>{measure}</strong>
              <LoadPlot measure={measure} span={load.span} {...seriesOf(load, guest)} />
            </div>
          ))}
        </div>
      )}
    </LoadSection>
  );
}

const seriesOf = (load: Load | undefined, guest: Guest) => ({ points: load?.guests.get(guest.uuid)?.points, cpus: 1 });

export const ProcessorUnit = () => <p className="subtle">For CPU and CPU wait, 100% is one processor.</p>;

/** The value by which the list of guests is sorted. */
export const guestLoadValue = (load: Load | undefined, guest: Guest, measure: Measure) =>
  currentValue({ measure, ...seriesOf(load, guest) });

/** A cell in the list of guests, which has room for only one plot. */
export function GuestLoadCell({ guest, measure }: { guest: Guest; measure: Measure }) {
  const load = useLoad();
  if (!load || isOff(guest)) return null;
  const values = { measure, ...seriesOf(load, guest) };
  return measure === "CPU" ? <LoadPlot compact span={load.span} {...values} /> : <LoadFigure {...values} />;
}
