import { Bullseye, EmptyState, EmptyStateBody, Flex, Label, Nav, NavItem, NavList, Spinner } from "@patternfly/react-core";
import { ActionHost } from "./actions/ActionButton";
import { useLoadPolling } from "./api/load";
import { ClientContext, useClient, useConnection, useEvents } from "./api/session";
import { href, useRoute, views } from "./route";
import { Backups } from "./views/Backups";
import { BackupsOf } from "./views/BackupTimeline";
import { CommandDetails, Commands } from "./views/Commands";
import { GuestDetails } from "./views/GuestDetails";
import { Guests, GuestsOfConcern } from "./views/Guests";
import { Hosts } from "./views/Hosts";
import { Notifications } from "./views/Notifications";
import { Overview } from "./views/Overview";
import { Storage } from "./views/Storage";
import { VolumeDetails, Volumes } from "./views/Volumes";
import { WithheldHistory } from "./widgets/WithheldHistory";

function Content({ view, name, at, only }: ReturnType<typeof useRoute>) {
  const client = useClient();
  useEvents(client);
  useLoadPolling();
  switch (view) {
    case "overview":
      return <Overview />;
    case "guests":
      if (name) return <GuestDetails key={name} name={name} />;
      return only ? <GuestsOfConcern key={only} concern={only} /> : <Guests />;
    case "hosts":
      return <Hosts />;
    case "storage":
      return <Storage />;
    case "volumes":
      return name ? <VolumeDetails name={name} /> : <Volumes />;
    case "backups":
      return name ? <BackupsOf key={name} uuid={name} dir={at} /> : <Backups dir={at} />;
    case "notifications":
      return <Notifications />;
    case "commands":
      if (!client.writable) return <WithheldHistory title="Commands" />;
      return name ? <CommandDetails id={Number(name)} host={at} /> : <Commands />;
  }
}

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

export function App() {
  const { data, error } = useConnection();
  const route = useRoute();
  if (!data) {
    return <Bullseye>{error ? <DaemonDown error={error} /> : <Spinner aria-label="Connecting to virtlvmd" />}</Bullseye>;
  }
  // An open dialog outlasts a restart of the daemon.
  return (
    <ClientContext.Provider value={data.client}>
      <ActionHost>
        <header>
          <Nav variant="horizontal" aria-label="Views">
            <NavList>
              {views.map((view) => (
                <NavItem key={view} to={href(view)} isActive={view === route.view}>
                  {view.replace(/^./, (first) => first.toUpperCase())}
                </NavItem>
              ))}
            </NavList>
          </Nav>
          <Flex spaceItems={{ default: "spaceItemsSm" }} flexWrap={{ default: "nowrap" }}>
            {!data.client.writable && <Label color="yellow">Read-only: no administrative access</Label>}
            <Label variant="outline">Connected to {data.version.host}</Label>
          </Flex>
        </header>
        <main>{error ? <DaemonDown error={error} /> : <Content {...route} />}</main>
      </ActionHost>
    </ClientContext.Provider>
  );
}
