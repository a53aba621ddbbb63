import { useQuery, useQueryClient } from "@tanstack/react-query";
import { advance, type History } from "../load.ts";
import { useClient } from "./session.ts";

/** `problem` tells why the latest poll has failed. `polls` counts all of them. */
export type Load = History & { problem?: string; polls: number };

const shared = { queryKey: ["load"], gcTime: Infinity, structuralSharing: false };

/** Polls the load while the page is visible, whichever view it shows. Only one component may use it. */
export function useLoadPolling() {
  const [client, cache] = [useClient(), useQueryClient()];
  useQuery({
    ...shared,
    queryFn: async (): Promise<Load> => {
      const before = cache.getQueryData<Load>(shared.queryKey);
      const polls = (before?.polls ?? 0) + 1;
      try {
        return { ...advance(before, await client.get("/v1/cluster/load"), performance.now()), polls };
      } catch (error) {
        return { ...advance(before, [], performance.now()), polls, problem: (error as Error).message };
      }
    },
    refetchInterval: ({ state }) => (state.data?.polls === 1 ? 2000 : 5000), // the first rate needs two samples
    notifyOnChangeProps: [],
  });
}

/** Returns the load, once there has been time to measure it. */
export function useLoad(): Load | undefined {
  const { data } = useQuery<Load>({ ...shared, enabled: false });
  return data && data.polls > 1 ? data : undefined;
}
