import { Button, ExpandableSection, Title } from "@patternfly/react-core";
import { Fragment, useState, type ReactNode } from "react";
import { useClient, useLive } from "../api/session.ts";
import type { Outage, Schemas } from "../api/types.ts";
import { formatSize, formatSpan, formatTime } from "../format.ts";
import { stepsOf, titleOf, type Step } from "../outage.ts";
import { Link } from "../widgets/Link.tsx";
import { Rows } from "../widgets/Listing.tsx";
import { Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { WithheldHistory } from "../widgets/WithheldHistory.tsx";

const shownAtFirst = 3;

const percent = (share?: number) => share !== undefined && `${share.toFixed(0)}%`;

function Figures({ figures }: { figures: Schemas["HostFigures"][] }) {
  return (
    <ExpandableSection toggleText="Last figures">
      <Rows
        what="figures"
        rows={figures}
        columns={{
          Time: ({ time }) => <time dateTime={time}>{formatTime(time)}</time>,
          Load: ({ load }) => load?.toFixed(2),
          "Available memory": ({ available, memory }) =>
            available !== undefined && formatSize(available) + (memory ? ` of ${formatSize(memory)}` : ""),
          "CPU pressure": (figures) => percent(figures.cpu_pressure),
          "Memory pressure": (figures) => percent(figures.memory_pressure),
          "I/O pressure": (figures) => percent(figures.io_pressure),
          "Age of its lease": ({ renewal_age: age }) => age !== undefined && formatSpan(age),
        }}
      />
    </ExpandableSection>
  );
}

/** The lines are shown as they are, unlike the daemon's messages. */
function Lines({ title, lines = [] }: { title: string; lines?: Schemas["HostLine"][] }) {
  if (lines.length === 0) return null;
  return (
    <ExpandableSection toggleText={`${title} (${lines.length})`}>
      {lines.map(({ time, source, text }, i) => (
        <p key={i}>
          <time className="subtle" dateTime={time}>
            {formatTime(time)}
          </time>{" "}
          <code className="line">{`${source}: ${text}`}</code>
        </p>
      ))}
    </ExpandableSection>
  );
}

function Cause({ outage: { summary, evidence = [], figures = [], lines, found } }: { outage: Outage }) {
  return (
    <>
      <p>
        <strong>Most likely cause:</strong> {summary}
      </p>
      {evidence.length > 0 && (
        <ul className="evidence" aria-label="Evidence">
          {evidence.map((text, i) => (
            <li key={i}>{text}</li>
          ))}
        </ul>
      )}
      {found?.panic && (
        <p>
          The last message of its kernel: <code className="line">{found.panic}</code>
        </p>
      )}
      {figures.length > 0 && <Figures figures={figures} />}
      <Lines title="Last error lines" lines={lines} />
      <Lines title="Error lines found after its boot" lines={found?.lines} />
    </>
  );
}

function Item({ time, tone, guests = [], text, children }: Step & { children?: ReactNode }) {
  return (
    <li className={tone}>
      <span className="subtle">{time && <time dateTime={time}>{formatTime(time)}</time>}</span>
      <div>
        <p>
          {guests.map((name, i) => (
            <Fragment key={i}>
              {i > 0 && ", "}
              <Link view="guests" name={name} />
            </Fragment>
          ))}{" "}
          {text}
        </p>
        {children}
      </div>
    </li>
  );
}

/** `next` is the following outage of the same host. */
function Timeline({ outage, next }: { outage: Outage; next?: Outage }) {
  const began = outage.began ?? outage.noticed;
  const title = `${titleOf(outage)}, ${formatTime(began)}`;
  return (
    <article aria-label={title}>
      <Title headingLevel="h3" size="md">
        {title}
      </Title>
      <ol className="outage">
        <Item time={began} tone="bad" text={outage.began ? `${outage.host} was last known to work` : "The outage was noticed"}>
          <Cause outage={outage} />
        </Item>
        {stepsOf(outage, next).map((step, i) => (
          <Item key={i} {...step} />
        ))}
      </ol>
    </article>
  );
}

function Recorded({ host }: { host?: string }) {
  const [expanded, setExpanded] = useState(false);
  return (
    <Section title="Outages">
      <Loaded query={useLive("/v1/hosts/history", { host })} what="the outages">
        {({ outages }) => (
          <>
            {outages.length === 0 && <p className="subtle">The log has no outage of {host ?? "a host"}.</p>}
            {outages.slice(0, expanded ? undefined : shownAtFirst).map((outage, i) => (
              <Timeline key={outage.id} outage={outage} next={outages.slice(0, i).findLast(({ host }) => host === outage.host)} />
            ))}
            {outages.length > shownAtFirst && (
              <div>
                <Button variant="link" isInline aria-expanded={expanded} onClick={() => setExpanded(!expanded)}>
                  {expanded ? "Show fewer outages" : `Show the last ${outages.length} outages`}
                </Button>
              </div>
            )}
          </>
        )}
      </Loaded>
    </Section>
  );
}

/** The latest outages of one host, or of all. */
export function Outages({ host }: { host?: string }) {
  return useClient().writable ? <Recorded host={host} /> : <WithheldHistory title="Outages" />;
}
