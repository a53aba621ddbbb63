import { Bullseye, EmptyState, EmptyStateBody, Flex, Label, Nav, NavItem, NavList, Spinner } from "@patternfly/react-core";
import { ActionHost } from "./actions/ActionButton.tsx";
import { AccessContext, noAccess, useAccessOf, useMayAct } from "./api/access.ts";
import { useLoadPolling } from "./api/load.ts";
import { ClientContext, useClient, useConnection, useEvents } from "./api/session.ts";
import type { Schemas } from "./api/types.ts";
import { href, useRoute, views, viewsOfDelegate } from "./route.ts";
import { Backups } from "./views/Backups.tsx";
import { BackupsOf } from "./views/BackupTimeline.tsx";
import { CommandDetails, Commands } from "./views/Commands.tsx";
import { Grants } from "./views/Grants.tsx";
import { GuestDetails } from "./views/GuestDetails.tsx";
import { Guests, GuestsOfConcern } from "./views/Guests.tsx";
import { HostDetails, Hosts } from "./views/Hosts.tsx";
import { Log } from "./views/Log.tsx";
import { Notifications } from "./views/Notifications.tsx";
import { Overview } from "./views/Overview.tsx";
import { Storage } from "./views/Storage.tsx";
import { Templates } from "./views/Templates.tsx";
import { VolumeDetails, Volumes } from "./views/Volumes.tsx";
import { Warning } from "./widgets/Warning.tsx";
import { WithheldHistory } from "./widgets/WithheldHistory.tsx";

function Content({ view, name, at, only }: ReturnType<typeof useRoute>) {
  const mayAct = useMayAct();
  useEvents(mayAct);
  useLoadPolling();
  switch (view) {
    case "overview":
      return <Overview />;
    case "guests":
      if (name) return <GuestDetails key={name} name={name} />;
      return only ? <GuestsOfConcern key={only} concern={only} /> : <Guests />;
    case "hosts":
      return name ? <HostDetails key={name} name={name} /> : <Hosts />;
    case "storage":
      return <Storage />;
    case "volumes":
      if (name) return <VolumeDetails name={name} />;
      return (
        <>
          <Volumes />
          <Templates />
        </>
      );
    case "backups":
      return name ? <BackupsOf key={name} uuid={name} dir={at} /> : <Backups dir={at} />;
    case "notifications":
      return <Notifications />;
    case "access":
      return <Grants />;
    case "log":
      return <Log />;
    case "commands":
      if (!mayAct) return <WithheldHistory title="Commands" />;
      return name ? <CommandDetails id={Number(name)} host={at} /> : <Commands />;
  }
}

const connecting = (
  <Bullseye>
    <Spinner aria-label="Connecting to virtlvmd" />
  </Bullseye>
);

function DaemonDown({ error }: { error: Error }) {
  return (
    <EmptyState status="danger" headingLevel="h1" titleText="virtlvmd is not responding">
      <EmptyStateBody>
        <p>{error.message}</p>
        <p>
          The state of the cluster is unknown. Running guests keep their locks. Run <code>systemctl status virtlvmd</code> on this
          host; the page reconnects automatically.
        </p>
      </EmptyStateBody>
    </EmptyState>
  );
}

function Limits({ access: { level, grants } }: { access: Schemas["Access"] }) {
  if (useClient().writable) return null;
  if (level !== "delegate") return <Label color="yellow">Read-only: no administrative access</Label>;
  return <Label color="blue">Your tags: {[...new Set(grants.map(({ tag }) => tag))].join(", ")}</Label>;
}

/** `error` is that of the connection. */
function Session({ host, error }: { host?: string; error: Error | null }) {
  const query = useAccessOf(useClient());
  const access = query.data ?? noAccess;
  const offered = access.level === "delegate" ? viewsOfDelegate : views;
  const route = useRoute(offered);
  if (query.isPending && !query.isFetched && !error) return connecting;
  return (
    <AccessContext value={access}>
      <ActionHost>
        <header>
          <Nav variant="horizontal" aria-label="Views">
            <NavList>
              {offered.map((view) => (
                <NavItem key={view} to={href(view)} isActive={view === route.view}>
                  {view.replace(/^./, (first) => first.toUpperCase())}
                </NavItem>
              ))}
            </NavList>
          </Nav>
          <Flex spaceItems={{ default: "spaceItemsSm" }} flexWrap={{ default: "nowrap" }}>
            <Limits access={access} />
            <Label variant="outline">Connected to {host}</Label>
          </Flex>
        </header>
        <main>
          <Warning text={!error && query.isError && `Cannot determine what you may do: ${query.error.message}`} />
          {error ? <DaemonDown error={error} /> : <Content {...route} />}
        </main>
      </ActionHost>
    </AccessContext>
  );
}

export function App() {
  const { data, error } = useConnection();
  if (!data) {
    return error ? (
      <Bullseye>
        <DaemonDown error={error} />
      </Bullseye>
    ) : (
      connecting
    );
  }
  // An open dialog outlasts a restart of the daemon.
  return (
    <ClientContext value={data.client}>
      <Session host={data.version.host} error={error} />
    </ClientContext>
  );
}
