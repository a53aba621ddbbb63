import { Button } from "@patternfly/react-core";
import { useClient, useConnection } from "../api/session";
import { isOff, type Guest } from "../api/types";
import { cockpitOf } from "../route";

/** Opens a guest on Cockpit's Machines page, which has its console and edits its hardware. */
export function ConsoleLink({ guest, inline }: { guest: Guest; inline?: boolean }) {
  const connected = useConnection().data?.version.host ?? "";
  const host = guest.host ?? (guest.defined_on.includes(connected) ? connected : guest.defined_on[0]);
  if (!useClient().writable || !host) return null;
  const base = cockpit.manifests.virtlvm?.config?.hosts?.[host] ?? cockpitOf(host, connected, location.href);
  return (
    <Button
      component="a"
      variant={inline ? "link" : "secondary"}
      size={inline ? "default" : "sm"}
      isInline={inline}
      target="_blank"
      rel="noopener"
      href={`${base.replace(/\/$/, "")}/machines#/vm?name=${encodeURIComponent(guest.name)}&connection=system`}
    >
      {isOff(guest) ? "Edit hardware" : "Console"}
    </Button>
  );
}
