import { ActionButtons } from "../actions/ActionButton.tsx";
import { deleteGuest, disableHA, enableHA, migrate, pause, powerOff, reboot, register, rename } from "../actions/guests.ts";
import { clone } from "../actions/newGuests.ts";
import { useIsDelegate, useIsShown } from "../api/access.ts";
import { useLastBackups } from "../api/backups.ts";
import { useLive } from "../api/session.ts";
import { isOff, type Guest, type Resources } from "../api/types.ts";
import { formatSize } from "../format.ts";
import { BackupAge } from "../widgets/BackupAge.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Message } from "../widgets/Message.tsx";
import { Facts, Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Uptime } from "../widgets/Uptime.tsx";
import { Warning } from "../widgets/Warning.tsx";
import { BackupTimeline } from "./BackupTimeline.tsx";
import { DiskCopies } from "./DiskCopies.tsx";
import { Disks } from "./Disks.tsx";
import { ConsoleButton } from "./Display.tsx";
import { mainActions, restartOf, Unreachable } from "./Guests.tsx";
import { GuestLoad } from "./Load.tsx";
import { History } from "./Log.tsx";
import { Migrations } from "./Migrations.tsx";
import { OperatorBackups } from "./OperatorBackups.tsx";
import { Settings } from "./Settings.tsx";
import { Snapshots } from "./Snapshots.tsx";

function actionsOf(guest: Guest) {
  return [
    ...mainActions(guest),
    guest.registered ? enableHA(guest) : register(guest),
    guest.ha && disableHA(guest),
    ...(isOff(guest)
      ? [!guest.registered && migrate(guest), clone(guest), rename(guest), deleteGuest(guest)]
      : [guest.state === "running" && pause(guest), reboot(guest), powerOff(guest)]),
  ];
}

function Summary({ guest, resources }: { guest: Guest; resources?: Resources }) {
  const { ha } = guest;
  const since = resources?.running_since;
  const lastBackup = useLastBackups(undefined, guest.uuid)(guest.uuid);
  return (
    <div className="tiles">
      <Facts
        facts={{
          State: <State state={guest.state} />,
          Host: guest.host,
          Uptime: since && <Uptime since={since} />,
          CPUs: resources?.cpus,
          Memory: resources?.memory && formatSize(resources.memory),
          Addresses: resources?.addresses?.map((nic, i) => (
            <div key={i}>
              {nic.address} <span className="subtle">{nic.interface ?? nic.mac}</span>
            </div>
          )),
        }}
      />
      <Facts
        facts={{
          HA: (
            <>
              {restartOf(guest)} {ha && `priority ${ha.priority}`}
              {ha?.no_panic_device && ", no panic device"}
              {ha?.detail && (
                <div>
                  <Message text={ha.detail} />
                </div>
              )}
            </>
          ),
          "Last backup": <BackupAge {...lastBackup} />,
          Definition: guest.registered ? "registered" : `only on ${guest.defined_on.join(", ")}`,
          UUID: guest.uuid,
        }}
      />
    </div>
  );
}

function Details({ guest }: { guest: Guest }) {
  const query = useLive("/v1/cluster/resources", { guest: guest.name });
  const resources = current(query)?.find(({ uuid }) => uuid === guest.uuid);
  const isDelegate = useIsDelegate();
  return (
    <>
      <Section
        title={guest.name}
        actions={
          <ActionButtons of={actionsOf(guest)}>
            <ConsoleButton guest={guest.name} running={!isOff(guest)} />
          </ActionButtons>
        }
      >
        <Warning text={guest.problem} />
        <Warning text={resources?.problem} />
        <DiskCopies drives={resources?.drives} />
        <Summary guest={guest} resources={resources} />
      </Section>
      <GuestLoad guest={guest} />
      {!isDelegate && (
        <Loaded query={query} what="the disks">
          {() => resources && (resources.drives ?? !resources.problem) && <Disks guest={guest} drives={resources.drives ?? []} />}
        </Loaded>
      )}
      <Settings guest={guest} />
      <Snapshots guest={guest} />
      {isDelegate ? <OperatorBackups guest={guest} /> : <BackupTimeline uuid={guest.uuid} current={guest.name} />}
      <History guest={guest.name} uuid={guest.uuid} />
      {!isDelegate && <Migrations guest={guest.name} />}
    </>
  );
}

export function GuestDetails({ name }: { name: string }) {
  const isShown = useIsShown();
  return (
    <Loaded query={useLive("/v1/cluster/guests", { guest: name })} what="the guests">
      {(cluster) => {
        const found = cluster.guests.filter((guest) => guest.name === name);
        if (found[0] && !found.some(isShown))
          return <Section title={name}>None of your groups has a grant for this guest.</Section>;
        if (found[0] && found.length === 1) return <Details guest={found[0]} />;
        // Commands name their guest, so namesakes get no actions.
        return (
          <Section title={name}>
            <Unreachable hosts={cluster.unreachable} />
            <p>
              {found[0]
                ? "Several guests have this name; rename one on its host."
                : "No reachable host has a guest with this name."}
            </p>
            {found.map((guest) => (
              <Summary key={guest.uuid} guest={guest} />
            ))}
          </Section>
        );
      }}
    </Loaded>
  );
}
