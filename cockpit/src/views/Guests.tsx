import { ToggleGroup, ToggleGroupItem } from "@patternfly/react-core";
import type { ReactNode } from "react";
import { ActionButtons } from "../actions/ActionButton.tsx";
import { backUp, backUpAsOperator } from "../actions/backups.ts";
import { disableHA, enableHAOfAll, migrate, reboot, resume, shutDown, start } from "../actions/guests.ts";
import { createGuest, importGuest } from "../actions/newGuests.ts";
import { editAll } from "../actions/settings.ts";
import { createSnapshot, pruneSnapshots, revertAll } from "../actions/snapshots.ts";
import { useIsDelegate, useIsShown } from "../api/access.ts";
import { useLastBackups } from "../api/backups.ts";
import { useLoad } from "../api/load.ts";
import { useFacts } from "../api/safety.ts";
import { useLive } from "../api/session.ts";
import { isOff, type Guest, type Resources } from "../api/types.ts";
import { formatSize } from "../format.ts";
import { useRemembered } from "../remembered.ts";
import { href } from "../route.ts";
import { concerns, judge, type Concern, type Verdict } from "../safety.ts";
import { BackupAge } from "../widgets/BackupAge.tsx";
import { ConsoleButton } from "./Display.tsx";
import { Link } from "../widgets/Link.tsx";
import { Listing } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { guestMeasures } from "../widgets/LoadPlot.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";
import { describeUse } from "./Disks.tsx";
import { GuestLoadCell, guestLoadValue, loadColumns, LoadProblems, ProcessorUnit } from "./Load.tsx";

/** Each action applies to the guests whose state allows it. The daemon decides for a guest on an unreachable host. */
export function mainActions(...guests: Guest[]) {
  const isStartable = (guest: Guest) => isOff(guest) || guest.state === "unknown";
  const startable = guests.filter(isStartable);
  const running = guests.filter((guest) => !isStartable(guest));
  const stoppable = guests.filter((guest) => !isOff(guest));
  const paused = guests.filter((guest) => guest.state === "paused");
  return [
    startable.length > 0 && start(...startable),
    paused.length > 0 && resume(...paused),
    running.length > 0 && migrate(...running),
    stoppable.length > 0 && shutDown(...stoppable),
  ];
}

function bulkActions(guests: Guest[], isDelegate: boolean) {
  const running = guests.filter((guest) => guest.state === "running");
  const withHA = guests.filter((guest) => guest.ha);
  return [
    ...mainActions(...guests),
    running.length > 0 && reboot(...running),
    isDelegate ? backUpAsOperator(...guests) : backUp(...guests),
    createSnapshot(...guests),
    revertAll(guests),
    pruneSnapshots(...guests),
    editAll(guests),
    enableHAOfAll(guests),
    withHA.length > 0 && disableHA(...withHA),
  ];
}

export function Unreachable({ hosts = [] }: { hosts?: string[] }) {
  return <Warning text={hosts.length > 0 && `No response from ${hosts.join(", ")}; unregistered guests there are not listed`} />;
}

export const restartOf = ({ ha }: Guest) => (ha ? <State state={ha.state} /> : <span className="subtle">off</span>);

const addressesOf = (resources?: Resources) => resources?.addresses?.map(({ address }) => address) ?? [];

function FirstAddress({ all: [first, ...others] }: { all: string[] }) {
  return (
    <span title={others.join("\n")}>
      {first} {others.length > 0 && <span className="subtle">+{others.length}</span>}
    </span>
  );
}

function Unfinished({ pending, drives }: Partial<Resources>) {
  const isCopying = drives?.some(({ copy }) => copy && copy.state !== "complete");
  return (
    <>
      {pending && (
        <div className="subtle" title={pending.join("\n")}>
          changes pending
        </div>
      )}
      {isCopying && <div className="subtle">disks not yet copied</div>}
    </>
  );
}

/** Lists the guests that are not known to be safe in one respect. */
export function GuestsOfConcern({ concern }: { concern: Concern }) {
  const facts = useFacts();
  return <Guests only={{ title: concerns[concern].title, verdict: (guest) => judge(concern, guest, facts) }} />;
}

export function Guests({ only }: { only?: { title: string; verdict: (guest: Guest) => Verdict } }) {
  const [showsLoad, setShowsLoad] = useRemembered("load of guests", false);
  const resources = useLive("/v1/cluster/resources");
  const byUUID = new Map(current(resources)?.map((guest) => [guest.uuid, guest]));
  const lastBackup = useLastBackups();
  const isDelegate = useIsDelegate();
  const isShown = useIsShown();
  const described = (render: (resources: Resources) => ReactNode) => (guest: Guest) => {
    const found = byUUID.get(guest.uuid);
    return <span className="nowrap">{found && render(found)}</span>;
  };
  const resourceColumns = {
    CPUs: described(({ cpus }) => cpus),
    Memory: described(({ memory }) => memory && formatSize(memory)),
    Disks: described(({ drives = [] }) => describeUse(drives.filter(({ device }) => device !== "cdrom"))),
    Address: described((found) => <FirstAddress all={addressesOf(found)} />),
  };
  const load = useLoad();
  const loadValues = loadColumns(guestMeasures, (guest: Guest, measure) => guestLoadValue(load, guest, measure));
  const Host = (guest: Guest) => <span className="nowrap">{guest.host ?? (showsLoad && guest.state)}</span>;
  const columnsOfLoad = {
    Name: (guest: Guest) => (
      <span className="nowrap">
        <Link view="guests" name={guest.name} /> {guest.host && guest.state !== "running" && <State state={guest.state} />}
      </span>
    ),
    Host,
    ...loadColumns(guestMeasures, (guest: Guest, measure) => <GuestLoadCell guest={guest} measure={measure} />),
  };
  const columnsOfResources = {
    Name: (guest: Guest) => (
      <>
        <Link view="guests" name={guest.name} /> {only?.verdict(guest) === "unknown" && <State state="undetermined" />}
        {guest.tags && <div className="subtle message">{guest.tags.join(", ")}</div>}
      </>
    ),
    State: (guest: Guest) => (
      <>
        <State state={guest.state} /> <Unfinished {...byUUID.get(guest.uuid)} />
      </>
    ),
    Host,
    ...resourceColumns,
    HA: restartOf,
    "Last backup": (guest: Guest) => <BackupAge {...lastBackup(guest.uuid)} />,
    Actions: (guest: Guest) => (
      <ActionButtons inline of={mainActions(guest)}>
        <ConsoleButton inline guest={guest.name} running={Boolean(guest.host)} />
      </ActionButtons>
    ),
  };
  const actions = (
    <>
      <ToggleGroup isCompact aria-label="Columns">
        <ToggleGroupItem text="Resources" isSelected={!showsLoad} onChange={() => setShowsLoad(false)} />
        <ToggleGroupItem text="Load" isSelected={showsLoad} onChange={() => setShowsLoad(true)} />
      </ToggleGroup>
      {only ? <a href={href("guests")}>Show all guests</a> : <ActionButtons of={[createGuest, importGuest]} />}
    </>
  );
  return (
    <Section title={only?.title ?? "Guests"} actions={actions}>
      {showsLoad && <ProcessorUnit />}
      {showsLoad && <LoadProblems />}
      <Warning text={resources.isError && `Cannot load the resources of the guests: ${resources.error.message}`} />
      <Loaded query={useLive("/v1/cluster/guests")} what="the guests">
        {(cluster) => (
          <>
            <Unreachable hosts={cluster.unreachable} />
            <Listing
              what="guests"
              rows={cluster.guests.filter((guest) => isShown(guest) && only?.verdict(guest) !== "safe")}
              id={(guest) => guest.uuid + guest.name}
              text={(guest) => [guest.name, guest.state, guest.host, guest.ha?.state, ...addressesOf(byUUID.get(guest.uuid))]}
              tags={(guest) => guest.tags}
              bulk={(guests) => (
                <div role="group" aria-label="Selected guests">
                  <ActionButtons of={bulkActions(guests, isDelegate)} />
                </div>
              )}
              sortable={showsLoad ? loadValues : undefined}
              secondary={showsLoad ? ["CPU wait", "Resident", "IOPS", "Latency"] : ["CPUs", "Memory", "Disks", "HA"]}
              columns={showsLoad ? columnsOfLoad : columnsOfResources}
            />
          </>
        )}
      </Loaded>
    </Section>
  );
}
