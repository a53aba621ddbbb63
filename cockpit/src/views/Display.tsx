import type RFB from "@novnc/novnc";
import { Button, Flex, Modal, ModalBody, ModalHeader, TextInput } from "@patternfly/react-core";
import { useEffect, useRef, useState } from "react";
import { useMayAct } from "../api/access.ts";
import { DisplaySocket } from "../api/display.ts";
import { useClient } from "../api/session.ts";

const [connected, locked] = ["Connected", "The display needs its password"];

/** Shows the display of a guest. It reconnects after a migration or reboot. */
function Display({ guest }: { guest: string }) {
  const { socket } = useClient();
  const screen = useRef<HTMLDivElement>(null);
  const viewer = useRef<RFB>(undefined);
  const [state, setState] = useState("Connecting");
  useEffect(() => {
    let closed = false;
    async function connect() {
      const { default: Viewer } = await import("@novnc/novnc");
      if (closed || !screen.current) return;
      const stream = new DisplaySocket(socket, guest);
      const rfb = (viewer.current = new Viewer(screen.current, stream));
      rfb.scaleViewport = true;
      rfb.addEventListener("credentialsrequired", () => setState(locked));
      rfb.addEventListener("connect", () => {
        setState(connected);
        rfb.focus();
      });
      rfb.addEventListener("disconnect", () => {
        viewer.current = undefined;
        setState(stream.problem ?? "Reconnecting");
        setTimeout(() => void connect(), stream.problem ? 3000 : 500);
      });
    }
    void connect();
    return () => {
      closed = true;
      viewer.current?.disconnect();
    };
  }, [socket, guest]);
  return (
    <div className="stack">
      <Flex justifyContent={{ default: "justifyContentSpaceBetween" }}>
        <span role="status">{state}</span>
        <Button variant="secondary" size="sm" isDisabled={state !== connected} onClick={() => viewer.current?.sendCtrlAltDel()}>
          Send Ctrl+Alt+Del
        </Button>
      </Flex>
      {state === locked && (
        <TextInput
          type="password"
          aria-label="Password"
          onKeyDown={({ key, currentTarget }) =>
            key === "Enter" && viewer.current?.sendCredentials({ password: currentTarget.value })
          }
        />
      )}
      <div ref={screen} className="display" />
    </div>
  );
}

/** The dialog stays open while the guest is briefly off, as in a reboot. */
export function ConsoleButton({ guest, running, inline }: { guest: string; running: boolean; inline?: boolean }) {
  const [open, setOpen] = useState(false);
  if (!useMayAct()) return null;
  return (
    <>
      {running && (
        <Button
          variant={inline ? "link" : "secondary"}
          size={inline ? "default" : "sm"}
          isInline={inline}
          onClick={() => setOpen(true)}
        >
          Console
        </Button>
      )}
      {open && (
        // Without a focus trap, because Tab belongs to the guest.
        <Modal isOpen disableFocusTrap variant="large" aria-labelledby="console-title" onClose={() => setOpen(false)}>
          <ModalHeader labelId="console-title" title={`Console of ${guest}`} />
          <ModalBody>
            <Display guest={guest} />
          </ModalBody>
        </Modal>
      )}
    </>
  );
}
