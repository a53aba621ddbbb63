import { useSyncExternalStore } from "react";
import { isConcern, type Concern } from "./safety.ts";

export const views = [
  "overview",
  "guests",
  "hosts",
  "storage",
  "volumes",
  "backups",
  "notifications",
  "access",
  "log",
  "commands",
] as const;
export type View = (typeof views)[number];

export const viewsOfDelegate: readonly View[] = ["guests", "log"];

/** Returns the address of a view, or of one object in it. `at` is the host of a command, or the directory of backups. */
export function href(view: View, name?: string | number, at?: string): string {
  const parts = Object.entries({ name, at }).flatMap(([key, value]) => (value ? `${key}=${encodeURIComponent(value)}` : []));
  return parts.length > 0 ? `#/${view}?${parts.join("&")}` : `#/${view}`;
}

/** Returns the address of the guests that are not known to be safe in one respect. */
export const hrefOfGuests = (only: Concern) => `${href("guests")}?only=${only}`;

function subscribe(changed: () => void) {
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}

/** An address outside of the offered views leads to the first. A single command, to which the log links, can always be opened. */
export function useRoute(offered: readonly View[]): { view: View; name?: string; at?: string; only?: Concern } {
  const [path, query] = useSyncExternalStore(subscribe, () => location.hash).split("?");
  const { name, at, only } = Object.fromEntries(new URLSearchParams(query));
  const reachable: readonly View[] = name ? [...offered, "commands"] : offered;
  const view = reachable.find((other) => path === href(other));
  if (!view) return { view: offered[0] ?? "overview" };
  return { view, name, at, only: isConcern(only) ? only : undefined };
}

/** Derives the address of a host's Cockpit from that of this page. */
export function cockpitOf(host: string, connected: string, page: string): string {
  const url = new URL(page);
  const root = url.pathname.replace(/\/cockpit\/[@$].*/, "");
  if (host === connected) return url.origin + root;
  if (!`${url.hostname}.`.startsWith(`${connected}.`)) return `https://${encodeURIComponent(host)}:9090`;
  url.hostname = host + url.hostname.slice(connected.length);
  return url.origin + root;
}
