import { Button } from "@patternfly/react-core";
import { useClient, useConnection } from "../api/session.ts";
import type { Guest } from "../api/types.ts";
import { cockpitOf } from "../route.ts";

/** Opens a guest on Cockpit's Machines page, which edits its other devices. */
export function MachinesLink({ guest }: { guest: Guest }) {
  const connected = useConnection().data?.version.host ?? "";
  const host = guest.host ?? (guest.defined_on.includes(connected) ? connected : guest.defined_on[0]);
  if (!useClient().writable || !host) return null;
  const base = cockpit.manifests.virtlvm?.config?.hosts?.[host] ?? cockpitOf(host, connected, location.href);
  return (
    <Button
      component="a"
      variant="secondary"
      size="sm"
      target="_blank"
      rel="noopener"
      href={`${base.replace(/\/$/, "")}/machines#/vm?name=${encodeURIComponent(guest.name)}&connection=system`}
    >
      Other devices
    </Button>
  );
}
