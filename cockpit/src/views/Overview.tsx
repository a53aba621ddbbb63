import { Progress } from "@patternfly/react-core";
import { useEffect, useState } from "react";
import { ActionButton } from "../actions/ActionButton";
import { drain, restore } from "../actions/catalog";
import { useLive } from "../api/session";
import type { Host, Schemas } from "../api/types";
import { formatSize } from "../format";
import { Links } from "../widgets/Link";
import { Rows } from "../widgets/Listing";
import { current, Loaded } from "../widgets/Loaded";
import { Section } from "../widgets/Section";
import { State } from "../widgets/State";
import { Alarms } from "./Alarms";

/** Counts down between two polls. Only the daemon declares the leases expired. */
function Countdown({ until }: { until: number }) {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  const left = Math.round((until - now) / 1000);
  return <div role="timer">{left > 0 ? `Leases expire in ${left} s` : "Leases are about to expire"}</div>;
}

function HostState({ host, observed }: { host: Host; observed: number }) {
  return (
    <>
      <State state={host.state || "unknown"} /> {!host.daemon && <State state="unreachable" />}{" "}
      {host.daemon?.drained && <State state="drained" />}
      {host.state === "fail" && host.free_in !== undefined && <Countdown until={observed + 1000 * host.free_in} />}
    </>
  );
}

function HostGuests({ host, cluster }: { host: string; cluster?: Schemas["ClusterGuests"] }) {
  const names = cluster?.guests.filter((guest) => guest.host === host).map((guest) => guest.name) ?? [];
  const known = cluster && !cluster.unreachable?.includes(host);
  return (
    <>
      <Links view="guests" names={names} />
      {known ? names.length === 0 && <span className="subtle">none</span> : <State state="unknown" />}
    </>
  );
}

function Hosts() {
  const hosts = useLive("/v1/hosts");
  const cluster = current(useLive("/v1/cluster/guests"));
  return (
    <Loaded query={hosts} what="the hosts">
      {(rows) => (
        <Rows
          what="hosts"
          rows={rows}
          id={(host) => `${host.host_id} ${host.name}`}
          columns={{
            Host: (host) => <strong>{host.name}</strong>,
            State: (host) => <HostState host={host} observed={hosts.dataUpdatedAt} />,
            Guests: (host) => <HostGuests host={host.name} cluster={cluster} />,
            Locks: (host) =>
              host.exclusive < 0 ? <State state="unknown" /> : `${host.exclusive} exclusive, ${host.shared} shared`,
            Actions: ({ name, daemon }) =>
              daemon && <ActionButton inline action={daemon.drained ? restore(name) : drain(name)} />,
          }}
        />
      )}
    </Loaded>
  );
}

function Capacity({ vg }: { vg: Schemas["VG"] }) {
  if (vg.size === 0) return <p>The capacity of {vg.name} is unknown.</p>;
  const used = `${formatSize(vg.size - vg.free)} of ${formatSize(vg.size)} allocated`;
  const committed = `${Math.round(100 * vg.overcommit)}% when all thin volumes are full`;
  return (
    <Progress
      title={vg.name}
      value={(100 * (vg.size - vg.free)) / vg.size}
      label={used}
      valueText={used}
      variant={vg.free <= vg.reserve ? "danger" : vg.overcommit > 1 ? "warning" : undefined}
      helperText={`${vg.overcommit > 1 ? "Overcommitted" : "Not overcommitted"}: ${committed}. Reserve: ${formatSize(vg.reserve)}.`}
    />
  );
}

function Groups() {
  return (
    <Loaded query={useLive("/v1/status")} what="the volume groups">
      {({ vgs }) => {
        const managed = vgs.filter((vg) => vg.in_scope);
        if (managed.length === 0) return <p>This host has no managed volume group. Run &quot;virtlvm setup&quot;.</p>;
        return (
          <div className="tiles">
            {managed.map((vg) => (
              <Capacity key={vg.uuid} vg={vg} />
            ))}
          </div>
        );
      }}
    </Loaded>
  );
}

export function Overview() {
  return (
    <>
      <Alarms />
      <Section title="Hosts">
        <Hosts />
      </Section>
      <Section title="Volume groups">
        <Groups />
      </Section>
    </>
  );
}
