// Plans commands, and submits each of them bound to its plan.
import { ApiError, type Client } from "../api/client.ts";
import type { CommandRequest, Schemas } from "../api/types.ts";
import type { Action } from "./action.ts";

/** A command that the daemon has accepted, or its refusal. `guest` tells several apart. */
export type Submission = { guest: string; id: number } | { guest: string; error: Error };

export interface Planned {
  request: CommandRequest;
  plan: Schemas["CommandPlan"];
}

interface Refused {
  guest: string;
  error: Error;
  /** What the command would do, if the only obstacle is that a guest runs. It cannot be confirmed. */
  onceStopped?: Schemas["CommandPlan"];
}

export const guestOf = ({ args }: CommandRequest) => ("guest" in args ? (args.guest ?? "") : "");

/**
 * Each plan counts the guests of the earlier ones as placed, so that they do not all select one host. The daemon surveys the
 * cluster once for all plans with one `key`.
 */
export async function planAll(
  client: Client,
  requests: CommandRequest[],
  key: string,
  signal: AbortSignal,
  check?: Action["check"],
) {
  const planned: Planned[] = [];
  const refused: Refused[] = [];
  const placed: Schemas["PlannedGuest"][] = [];
  for (const request of requests) {
    signal.throwIfAborted();
    try {
      const assume = placed.length > 0 ? placed : undefined;
      const plan = await client.post("/v1/commands/plan", { ...request, assume, assume_stopped: true }, { display: key });
      check?.(plan);
      if (plan.stop_first) {
        const { note, remedy } = plan.stop_first;
        refused.push({ guest: guestOf(request), error: new ApiError(note, "in_use", [remedy]), onceStopped: plan });
        continue;
      }
      planned.push({ request, plan });
      placed.push(...(plan.guests ?? []).flatMap(({ guest, to }) => (to ? { guest, to, reason: "" } : [])));
    } catch (error) {
      refused.push({ guest: guestOf(request), error: error as Error });
    }
  }
  return { planned, refused };
}

/**
 * Also returns the requests that have not run because their plan has changed. The keys are the same for all attempts: if a
 * response is lost, a second click runs no command twice.
 */
export async function submitAll(client: Client, planned: Planned[], key: string) {
  const submitted: Submission[] = [];
  const stale: CommandRequest[] = [];
  for (const [i, { request, plan }] of planned.entries()) {
    const guest = guestOf(request);
    const bound = { ...request, args: { ...request.args, confirmed: plan.digest } } as CommandRequest;
    try {
      submitted.push({ guest, id: (await client.post("/v1/commands", bound, { key: `${key}-${i}` })).id });
    } catch (error) {
      if (!(error instanceof ApiError) || !error.answered) throw error;
      if (error.kind === "plan_changed") stale.push(request);
      else if (planned.length === 1) throw error;
      else submitted.push({ guest, error });
    }
  }
  return { submitted, stale };
}
