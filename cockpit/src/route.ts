import { useSyncExternalStore } from "react";

export type View = "overview" | "guests" | "volumes" | "commands";

/** Returns the address of a view, or of one object in it. */
export function href(view: View, name?: string | number): string {
  return name === undefined ? `#/${view}` : `#/${view}?name=${encodeURIComponent(name)}`;
}

function subscribe(changed: () => void) {
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}

export function useRoute(): { view: View; name: string | null } {
  const [path, query] = useSyncExternalStore(subscribe, () => location.hash).split("?");
  const view = (["guests", "volumes", "commands"] as const).find((v) => path === href(v)) ?? "overview";
  return { view, name: new URLSearchParams(query).get("name") };
}
