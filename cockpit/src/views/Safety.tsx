import { Alert, Spinner } from "@patternfly/react-core";
import type { ReactNode } from "react";
import { useFacts } from "../api/safety.ts";
import { useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { href, hrefOfGuests } from "../route.ts";
import { isPermanent, judge, mayFail, recentDays, testedDays, type Concern, type Facts, type Verdict } from "../safety.ts";
import { Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { Unreachable } from "./Guests.tsx";

const variants = { safe: "success", unsafe: "warning", unknown: "custom" } as const;

const worst = (verdicts: Verdict[]): Verdict => (["unsafe", "unknown"] as const).find((bad) => verdicts.includes(bad)) ?? "safe";

interface TileProps {
  name: string;
  verdict: Verdict;
  answer: ReactNode;
  loading?: boolean;
  children: ReactNode;
}

function Tile({ name, verdict, answer, loading, children }: TileProps) {
  const shown = loading ? "unknown" : verdict;
  return (
    <div role="group" aria-label={name} className={`verdict ${shown}`}>
      <h3>{name}</h3>
      {loading ? (
        <Spinner size="lg" aria-label="Loading" />
      ) : (
        <>
          <Alert
            isInline
            isPlain
            component="p"
            variant={variants[shown]}
            variantLabel={`${shown}:`}
            customIcon={shown === "unknown" && <span aria-hidden>?</span>}
            title={answer}
          />
          <div className="subtle">{children}</div>
        </>
      )}
    </div>
  );
}

function Tiles({ cluster }: { cluster: Schemas["ClusterGuests"] }) {
  const facts = useFacts();
  const guests = cluster.guests.filter(isPermanent);
  // A host that has not answered may have further guests.
  const unlisted: Verdict = cluster.unreachable?.length ? "unknown" : "safe";
  function tally(concern: Concern, adjective = "") {
    const verdicts = guests.map((guest) => judge(concern, guest, facts));
    const count = (verdict: Verdict) => verdicts.filter((other) => other === verdict).length;
    const [unsafe, unknown] = [count("unsafe"), count("unknown")];
    const text = [
      unsafe > 0 && `${unsafe} ${adjective || (unsafe === 1 ? "guest" : "guests")}`,
      unknown > 0 && `${unknown} unknown`,
    ];
    const link = unsafe + unknown > 0 && <a href={hrefOfGuests(concern)}>{text.filter(Boolean).join(", ")}</a>;
    return { link, verdict: worst([...verdicts, unlisted]), answer: link || (unlisted === "safe" ? "None" : "Unknown") };
  }
  const down = tally("down", "down or paused");
  const running = guests.filter(({ state }) => state === "running").length;
  return (
    <div className="tiles small verdicts">
      <Tile name="Running" verdict={down.verdict} answer={<a href={href("guests")}>{`${running} of ${guests.length}`}</a>}>
        {down.link || (unlisted === "safe" ? "No guest is down unexpectedly." : "Some guests may not be listed.")}
      </Tile>
      <Tile name="Without HA" {...tally("ha")}>
        Running guests that would stay down if their host failed.
      </Tile>
      <Tile name="Without a recent backup" {...tally("backup")} loading={facts.loading.backups}>
        A backup counts if it is on schedule, or at most {recentDays} days old.
      </Tile>
      <Tile name="Without a tested backup" {...tally("test")} loading={facts.loading.backups}>
        A test counts if the backup booted in the last {testedDays} days.
      </Tile>
      <HostFailure facts={facts} loading={facts.loading.hosts} protects={guests.some(({ ha, host }) => ha && host)} />
    </div>
  );
}

/** `protects` tells whether any HA guest is running. */
function HostFailure({ facts, loading, protects }: { facts: Facts; loading: boolean; protects: boolean }) {
  const hosts = facts.hosts?.filter(({ state }) => state !== "dead").map(({ name }) => name) ?? [];
  const verdict = hosts.length > 0 ? worst(hosts.map((host) => mayFail(host, facts))) : "unknown";
  const tile = { name: "Survives a host failure", loading };
  if (!protects && verdict !== "unknown") {
    return (
      <Tile {...tile} verdict="unsafe" answer={<a href={hrefOfGuests("ha")}>No</a>}>
        No running guest has HA.
      </Tile>
    );
  }
  const essential = hosts.filter((host) => mayFail(host, facts) === "unsafe").join(" or ");
  const [answer, reason] = {
    safe: ["Yes", "The other hosts could restart its HA guests."],
    unsafe: ["No", `Some HA guests of ${essential} would stay down.`],
    unknown: ["Unknown", "Not all hosts have reported their capacity."],
  }[verdict];
  return (
    <Tile {...tile} verdict={verdict} answer={verdict === "safe" ? answer : <a href={hrefOfGuests("takeover")}>{answer}</a>}>
      {reason} <a href={href("hosts")}>Show hosts</a>
    </Tile>
  );
}

export function Safety() {
  return (
    <Section title="Safety">
      <Loaded query={useLive("/v1/cluster/guests")} what="the guests">
        {(cluster) => (
          <>
            <Tiles cluster={cluster} />
            <Unreachable hosts={cluster.unreachable} />
          </>
        )}
      </Loaded>
    </Section>
  );
}
