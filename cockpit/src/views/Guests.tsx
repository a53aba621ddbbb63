import { Alert, Flex } from "@patternfly/react-core";
import { ActionButton } from "../actions/ActionButton";
import * as actions from "../actions/catalog";
import { useLive } from "../api/session";
import type { Guest } from "../api/types";
import { Holders } from "../widgets/Holders";
import { Link } from "../widgets/Link";
import { Listing, Rows } from "../widgets/Listing";
import { Loaded } from "../widgets/Loaded";
import { Facts, Section } from "../widgets/Section";
import { State } from "../widgets/State";
import { Migrations } from "./Migrations";
import { Snapshots } from "./Snapshots";

const isOff = (guest: Guest) => guest.state === "shut off";

function Buttons({ of, inline }: { of: actions.Action[]; inline?: boolean }) {
  return (
    <Flex gap={{ default: inline ? "gapMd" : "gapSm" }}>
      {of.map((action) => (
        <ActionButton key={action.verb} action={action} inline={inline} />
      ))}
    </Flex>
  );
}

function mainActions(guest: Guest) {
  if (isOff(guest)) return [actions.start(guest)];
  // The daemon decides whether a guest on an unreachable host can be started.
  if (guest.state === "unknown") return [actions.start(guest), actions.shutDown(guest)];
  return [actions.migrate(guest), actions.shutDown(guest)];
}

function otherActions(guest: Guest) {
  return [
    actions.backUp(guest),
    guest.ha ? actions.disableHA(guest) : guest.registered ? actions.enableHA(guest) : actions.register(guest),
    isOff(guest) ? actions.migrate(guest) : actions.powerOff(guest),
  ];
}

function Unreachable({ hosts }: { hosts?: string[] }) {
  if (!hosts?.length) return null;
  return (
    <Alert variant="warning" isInline title={`No response from ${hosts.join(", ")}; unregistered guests there are not listed`} />
  );
}

const restartOf = ({ ha }: Guest) => (ha ? <State state={ha.state} /> : <span className="subtle">off</span>);

export function Guests() {
  return (
    <Section title="Guests">
      <Loaded query={useLive("/v1/cluster/guests")} what="the guests">
        {(cluster) => (
          <>
            <Unreachable hosts={cluster.unreachable} />
            <Listing
              what="guests"
              rows={cluster.guests}
              id={(guest) => guest.uuid + guest.name}
              text={(guest) => [guest.name, guest.state, guest.host, guest.ha?.state]}
              columns={{
                Name: (guest) => <Link view="guests" name={guest.name} />,
                State: (guest) => <State state={guest.state} />,
                Host: (guest) => guest.host,
                Definition: (guest) => (guest.registered ? "registered" : guest.defined_on.join(", ") || "transient"),
                HA: restartOf,
                Actions: (guest) => <Buttons inline of={mainActions(guest)} />,
              }}
            />
          </>
        )}
      </Loaded>
    </Section>
  );
}

function HeldVolumes({ guest }: { guest: Guest }) {
  const locks = useLive("/v1/locks", { cluster: true });
  if (guest.state === "unknown") return <State state="unknown" />;
  return (
    <Loaded query={locks} what="the locks">
      {(all) => (
        <Rows
          what="locked volumes"
          rows={all.filter((lock) => lock.hosts.some((host) => host.guests.includes(guest.name)))}
          id={(lock) => lock.uuid}
          columns={{
            Volume: (lock) => <Link view="volumes" name={lock.volume} />,
            "Held by": (lock) => <Holders holders={lock.hosts} known={lock.known} />,
          }}
        />
      )}
    </Loaded>
  );
}

function Details({ guest, ambiguous }: { guest: Guest; ambiguous: boolean }) {
  return (
    <>
      <Section title={guest.name} actions={!ambiguous && <Buttons of={[...mainActions(guest), ...otherActions(guest)]} />}>
        {ambiguous && <Alert variant="warning" isInline title="Several guests have this name; rename one of them" />}
        {guest.problem && <Alert variant="warning" isInline title={guest.problem} />}
        <Facts
          facts={{
            State: <State state={guest.state} />,
            Host: guest.host,
            "Defined on": guest.defined_on.join(", "),
            Registered: guest.registered ? "yes" : "no",
            HA: (
              <>
                {restartOf(guest)} {guest.ha?.detail}
              </>
            ),
            UUID: guest.uuid,
          }}
        />
      </Section>
      <div className="tiles">
        <Section title="Locked volumes">
          <HeldVolumes guest={guest} />
        </Section>
        <Snapshots guest={guest.name} />
      </div>
      <Migrations guest={guest.name} />
    </>
  );
}

export function GuestDetails({ name }: { name: string }) {
  return (
    <Loaded query={useLive("/v1/cluster/guests")} what="the guests">
      {(cluster) => {
        const found = cluster.guests.filter((guest) => guest.name === name);
        if (found.length > 0)
          return found.map((guest) => <Details key={guest.uuid} guest={guest} ambiguous={found.length > 1} />);
        return (
          <Section title={name}>
            <Unreachable hosts={cluster.unreachable} />
            <p>No reachable host has a guest with this name.</p>
          </Section>
        );
      }}
    </Loaded>
  );
}
