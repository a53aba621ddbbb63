import { Button, Flex } from "@patternfly/react-core";
import { createContext, useCallback, useContext, useEffect, useState, type ReactNode } from "react";
import { useAccess } from "../api/access.ts";
import { useClient } from "../api/session.ts";
import type { AnyAction } from "./action.ts";
import { ActionDialog } from "./ActionDialog.tsx";

const Open = createContext<((action: AnyAction) => void) | null>(null);

/** Owns the dialog, which must remain open when the row that opened it changes or disappears, but not when the user leaves the view. */
export function ActionHost({ children }: { children: ReactNode }) {
  // A remedy replaces the open dialog, possibly with one that has the same title.
  const [opened, setOpened] = useState<{ action: AnyAction; key: number }>();
  const open = useCallback((action: AnyAction) => setOpened((earlier) => ({ action, key: (earlier?.key ?? 0) + 1 })), []);
  useEffect(() => {
    const close = () => setOpened(undefined);
    addEventListener("hashchange", close);
    return () => removeEventListener("hashchange", close);
  }, []);
  return (
    <Open value={open}>
      {children}
      {opened && <ActionDialog key={opened.key} action={opened.action} close={() => setOpened(undefined)} />}
    </Open>
  );
}

function useIsOffered(action: AnyAction) {
  const granted = useAccess().guests;
  if (useClient().writable) return true;
  if ("send" in action || !action.delegable) return false;
  const { kind, guests } = action.delegable;
  const names = new Set(guests.map(({ name }) => name));
  return granted.some(({ name, commands }) => names.has(name) && commands.includes(kind));
}

interface ButtonProps {
  action: AnyAction;
  inline?: boolean;
  /** The action's verb by default. */
  label?: string;
  className?: string;
}

/** A button that opens an action, if the user may run that. */
export function ActionButton({ action, inline, label = action.verb, className }: ButtonProps) {
  const open = useContext(Open);
  if (!useIsOffered(action)) return null;
  return (
    <Button
      variant={inline ? "link" : "secondary"}
      size={inline ? "default" : "sm"}
      className={className}
      isInline={inline}
      isDanger={"send" in action ? action.danger : action.destroys && !action.destroys.unless}
      onClick={() => open?.(action)}
    >
      {label}
    </Button>
  );
}

interface Props {
  of: (AnyAction | false | undefined)[];
  inline?: boolean;
  children?: ReactNode;
}

export function ActionButtons({ of, inline, children }: Props) {
  return (
    <Flex
      className="nowrap"
      columnGap={{ default: inline ? "columnGapMd" : "columnGapSm" }}
      rowGap={{ default: inline ? "rowGapNone" : "rowGapSm" }}
    >
      {children}
      {of.map((action) => action && <ActionButton key={action.verb} action={action} inline={inline} />)}
    </Flex>
  );
}
