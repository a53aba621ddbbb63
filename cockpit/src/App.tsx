import { Bullseye, EmptyState, EmptyStateBody, Flex, Label, Nav, NavItem, NavList, Spinner } from "@patternfly/react-core";
import { ActionHost } from "./actions/ActionButton";
import { ClientContext, useClient, useConnection, useEvents } from "./api/session";
import { href, useRoute, type View } from "./route";
import { CommandDetails, Commands } from "./views/Commands";
import { GuestDetails, Guests } from "./views/Guests";
import { Overview } from "./views/Overview";
import { VolumeDetails, Volumes } from "./views/Volumes";

const titles: Record<View, string> = { overview: "Overview", guests: "Guests", volumes: "Volumes", commands: "Commands" };

function Content({ view, name }: ReturnType<typeof useRoute>) {
  useEvents(useClient());
  switch (view) {
    case "overview":
      return <Overview />;
    case "guests":
      return name === null ? <Guests /> : <GuestDetails name={name} />;
    case "volumes":
      return name === null ? <Volumes /> : <VolumeDetails name={name} />;
    case "commands":
      return name === null ? <Commands /> : <CommandDetails id={Number(name)} />;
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
              {(Object.keys(titles) as View[]).map((view) => (
                <NavItem key={view} to={href(view)} isActive={view === route.view}>
                  {titles[view]}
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
