import { ActionButtons } from "../actions/ActionButton.tsx";
import { networkFailover } from "../actions/hosts.ts";
import { useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { Rows } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";

type Host = Schemas["HAHost"];

function atShutdown({ state, migrates_at_shutdown }: Host) {
  if (state === "unreachable") return <State state="unknown" />;
  return migrates_at_shutdown ? "Migrates its guests" : "Stops its guests";
}

function detailOf({ detail, leaving, returning }: Host) {
  if (leaving) return `${detail ?? "leaving"}: ${leaving.join(", ")}`;
  return detail ?? (returning && `it is taking back ${returning.join(", ")}`);
}

/** How the hosts meet a lost network and their own shutdown. */
export function Failover() {
  const status = useLive("/v1/ha");
  const on = current(status)?.network_failover;
  return (
    <Section title="Failover" actions={<ActionButtons of={on === undefined ? [] : [networkFailover(!on)]} />}>
      <Loaded query={status} what="the failover state">
        {({ hosts, network_failover }) => (
          <>
            <Rows
              what="live hosts"
              rows={hosts}
              id={({ host }) => host}
              columns={{
                Host: ({ host }) => <strong className="nowrap">{host}</strong>,
                State: ({ state }) => <State state={state} />,
                "Lost uplinks": ({ no_uplink, state }) => no_uplink?.join(", ") ?? (state === "unreachable" ? "unknown" : "none"),
                "At shutdown": atShutdown,
                Detail: detailOf,
              }}
            />
            <p className="subtle">
              {network_failover
                ? "Network failover is on: HA guests leave a host that has lost their uplink."
                : "Network failover is off: HA guests stay on a host that has lost their uplink."}
            </p>
          </>
        )}
      </Loaded>
    </Section>
  );
}
