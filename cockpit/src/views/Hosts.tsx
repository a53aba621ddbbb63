import type { ReactNode } from "react";
import { ActionButtons } from "../actions/ActionButton.tsx";
import { balance, drain, evacuate, removeHost, restore, shutDownCluster, startCluster, syncHost } from "../actions/hosts.ts";
import { useClient, useLive } from "../api/session.ts";
import type { Host, Schemas } from "../api/types.ts";
import { formatSize } from "../format.ts";
import { HostState } from "../widgets/HostState.tsx";
import { Link } from "../widgets/Link.tsx";
import { Rows } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Meter } from "../widgets/Meter.tsx";
import { Facts, Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Uptime } from "../widgets/Uptime.tsx";
import { Warning } from "../widgets/Warning.tsx";
import { ClusterSettings } from "./ClusterSettings.tsx";
import { Failover } from "./Failover.tsx";
import { HostsLoad } from "./Load.tsx";
import { History } from "./Log.tsx";
import { Outages } from "./Outages.tsx";

type Capacity = Schemas["HostCapacity"];

function actionsOf({ name, state, daemon }: Host) {
  if (daemon) return [daemon.drained ? restore(name) : drain(name), syncHost(name)];
  if (state === "live") return [evacuate(name)];
  return state === "dead" ? [removeHost(name)] : [];
}

function Memory({ host, memory, free }: Capacity) {
  const text = `${formatSize(memory - free)} used, ${formatSize(free)} free`;
  return (
    <Meter
      name={`Memory of ${host}`}
      used={memory - free}
      total={memory}
      text={text}
      variant={free < memory / 10 ? "danger" : undefined}
    />
  );
}

function Forecast({ host, forecast = [], shortfalls = [], obstacles = [], problem }: Capacity) {
  const restarts = forecast.filter(({ outcome }) => outcome === "restarts");
  const destinations = [...new Set(restarts.map(({ to }) => to))].sort();
  const plans = destinations.map((name) => {
    const guests = restarts.filter(({ to }) => to === name).map(({ guest }) => guest);
    return `${name ?? ""} restarts ${guests.join(", ")}`;
  });
  return (
    <>
      <Warning text={problem && `Cannot ask ${host}: ${problem}`} />
      {shortfalls.map((text) => (
        <Warning key={text} text={`If ${host} fails, ${text}`} />
      ))}
      {obstacles.map((text) => (
        <Warning key={text} text={`${host} ${text}`} />
      ))}
      {plans.length > 0 && <p className="subtle">{`If ${host} fails, ${plans.join("; ")}.`}</p>}
    </>
  );
}

/** The time of the boot is part of the history, which not every user may read. */
function HostUptime({ name }: { name: string }) {
  const query = useLive("/v1/hosts/history", { host: name });
  const booted = current(query)?.booted;
  return booted ? <Uptime since={booted} /> : !query.isPending && <State state="unknown" />;
}

const isUp = ({ daemon, state }: Host) => Boolean(daemon) || state === "live";

/** A removed host has only its history. */
export function HostDetails({ name }: { name: string }) {
  const { writable } = useClient();
  const hosts = useLive("/v1/hosts");
  const host = current(hosts)?.find((other) => other.name === name);
  return (
    <>
      <Section title={name} actions={host && <ActionButtons of={actionsOf(host)} />}>
        <Loaded query={hosts} what="the hosts">
          {() =>
            host ? (
              <Facts
                facts={{
                  State: <HostState host={host} observed={hosts.dataUpdatedAt} />,
                  Uptime: writable && isUp(host) && <HostUptime name={name} />,
                  Version: host.daemon?.version,
                }}
              />
            ) : (
              <p>No lockspace has a host with this name.</p>
            )
          }
        </Loaded>
      </Section>
      <Outages host={name} />
      <History on={name} />
    </>
  );
}

export function Hosts() {
  const { writable } = useClient();
  const [hosts, capacities] = [useLive("/v1/hosts"), useLive("/v1/cluster/capacity")];
  const known = (render: (capacity: Capacity) => ReactNode) => (host: Host) => {
    const capacity = current(capacities)?.find((other) => other.host === host.name && !other.problem);
    return capacity && host.daemon ? render(capacity) : !capacities.isPending && <State state="unknown" />;
  };
  return (
    <>
      <Section title="Hosts" actions={<ActionButtons of={[balance, startCluster, shutDownCluster]} />}>
        <Loaded query={hosts} what="the hosts">
          {(rows) => (
            <Rows
              what="hosts"
              rows={rows}
              id={(host) => `${host.host_id} ${host.name}`}
              secondary={["Version"]}
              columns={{
                Host: (host) => (
                  <strong className="nowrap">
                    <Link view="hosts" name={host.name} />
                  </strong>
                ),
                State: (host) => <HostState host={host} observed={hosts.dataUpdatedAt} />,
                ...(writable && { Uptime: (host: Host) => isUp(host) && <HostUptime name={host.name} /> }),
                Memory: known((capacity) => <Memory {...capacity} />),
                Guests: known(({ guests, assigned }) => (guests > 0 ? `${guests} with ${formatSize(assigned)}` : "none")),
                Takeover: known(({ takeover }) => <State state={takeover} />),
                Version: (host) => host.daemon?.version,
                Actions: (host) => <ActionButtons inline of={actionsOf(host)} />,
              }}
            />
          )}
        </Loaded>
        <p className="subtle">
          Takeover tells whether the other hosts have all that the HA guests of a host need if it failed now.
        </p>
        <Loaded query={capacities} what="the capacity">
          {(all) => all.map((capacity) => <Forecast key={capacity.host} {...capacity} />)}
        </Loaded>
      </Section>
      <Failover />
      <ClusterSettings />
      <HostsLoad hosts={[...new Set(current(hosts)?.flatMap(({ name, state }) => (state === "dead" ? [] : name)))]} />
      <Outages />
    </>
  );
}
