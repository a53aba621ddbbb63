import { keepPreviousData, useQuery } from "@tanstack/react-query";
import { createContext, useContext } from "react";
import type { Client } from "./client.ts";
import { useClient } from "./session.ts";
import type { Schemas } from "./types.ts";

export const noAccess: Schemas["Access"] = { level: "reader", grants: [], guests: [] };

/** Decides only what the page offers. The daemon checks each request. */
export const AccessContext = createContext(noAccess);
export const useAccess = () => useContext(AccessContext);

/** Reads what the user may do. Repeating this detects a grant, a revocation and a change of tags. */
export function useAccessOf(client: Client) {
  return useQuery({
    queryKey: ["access", client.writable],
    queryFn: () => client.get("/v1/access"),
    refetchInterval: 10_000,
    placeholderData: keepPreviousData, // a change of the socket must not close a dialog
  });
}

/** A delegate has a role on some guests, and uses the read-only socket for everything. */
export const useIsDelegate = () => useAccess().level === "delegate";

/** Reports whether the user may act on the guests that the page shows, and read their history. */
export function useMayAct() {
  const isDelegate = useIsDelegate();
  return useClient().writable || isDelegate;
}

/** Returns a function that tells whether the page shows a guest. A delegate gets only their own. */
export function useIsShown(): (guest: { uuid: string }) => boolean {
  const { level, guests } = useAccess();
  const granted = new Set(guests.map(({ uuid }) => uuid));
  return ({ uuid }) => level !== "delegate" || granted.has(uuid);
}
