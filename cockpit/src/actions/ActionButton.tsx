import { Button } from "@patternfly/react-core";
import { createContext, useContext, useState, type ReactNode } from "react";
import { useClient } from "../api/session";
import { ActionDialog } from "./ActionDialog";
import type { Action } from "./catalog";

const Open = createContext<((action: Action) => void) | null>(null);

/** Owns the dialog, which must remain open when the row that opened it changes or disappears. */
export function ActionHost({ children }: { children: ReactNode }) {
  const [action, setAction] = useState<Action>();
  return (
    <Open.Provider value={setAction}>
      {children}
      {action && <ActionDialog action={action} close={() => setAction(undefined)} />}
    </Open.Provider>
  );
}

/** A button that opens an action. Read-only users do not get one. */
export function ActionButton({ action, inline }: { action: Action; inline?: boolean }) {
  const open = useContext(Open);
  if (!useClient().writable) return null;
  return (
    <Button
      variant={inline ? "link" : "secondary"}
      size={inline ? "default" : "sm"}
      isInline={inline}
      isDanger={Boolean(action.destroys)}
      onClick={() => open?.(action)}
    >
      {action.verb}
    </Button>
  );
}
