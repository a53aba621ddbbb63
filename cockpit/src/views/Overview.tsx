import { useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { Capacity } from "../widgets/Capacity.tsx";
import { HostState } from "../widgets/HostState.tsx";
import { Links } from "../widgets/Link.tsx";
import { Rows } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Alarms } from "./Alarms.tsx";
import { Safety } from "./Safety.tsx";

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
            Host: (host) => <strong className="nowrap">{host.name}</strong>,
            State: (host) => <HostState host={host} observed={hosts.dataUpdatedAt} />,
            Guests: (host) => <HostGuests host={host.name} cluster={cluster} />,
            Locks: (host) =>
              host.exclusive < 0 ? <State state="unknown" /> : `${host.exclusive} exclusive, ${host.shared} shared`,
          }}
        />
      )}
    </Loaded>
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
      <Safety />
      <Section title="Hosts">
        <Hosts />
      </Section>
      <Section title="Volume groups">
        <Groups />
      </Section>
    </>
  );
}
