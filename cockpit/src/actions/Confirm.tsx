import { Alert, Button } from "@patternfly/react-core";
import { useMutation, useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { ApiError, type Client } from "../api/client";
import { useClient } from "../api/session";
import type { CommandRequest, Schemas } from "../api/types";
import { Loaded } from "../widgets/Loaded";
import type { Action, Value } from "./action";
import { Input } from "./Input";
import { Plan } from "./Plan";
import { Refusal, Step } from "./Step";

/** A command that the daemon has accepted, or its refusal. `guest` tells several apart. */
export type Submission = { guest: string; id: number } | { guest: string; error: Error };

interface Planned {
  request: CommandRequest;
  plan: Schemas["CommandPlan"];
}

const guestOf = ({ args }: CommandRequest) => ("guest" in args ? (args.guest ?? "") : "");

async function planAll(client: Client, requests: CommandRequest[], signal: AbortSignal) {
  const planned: Planned[] = [];
  const refused: { guest: string; error: Error }[] = [];
  for (const request of requests) {
    signal.throwIfAborted();
    await client.post("/v1/commands/plan", request).then(
      (plan) => planned.push({ request, plan }),
      (error: unknown) => refused.push({ guest: guestOf(request), error: error as Error }),
    );
  }
  return { planned, refused };
}

/** Makes a deletion fail if it would now take other volumes than the user has seen. */
function boundToPlan(request: CommandRequest, confirmed?: string): CommandRequest {
  if (request.kind === "guest.delete") return { ...request, args: { ...request.args, confirmed } };
  if (request.kind === "volume.prune") return { ...request, args: { ...request.args, confirmed } };
  return request;
}

/** The keys are the same for all attempts: if a response is lost, a second click runs no command twice. */
async function submitAll(client: Client, planned: Planned[], key: string) {
  const submitted: Submission[] = [];
  for (const [i, { request, plan }] of planned.entries()) {
    const guest = guestOf(request);
    const confirmed = boundToPlan(request, plan.digest);
    try {
      submitted.push({ guest, id: (await client.post("/v1/commands", confirmed, { key: `${key}-${i}` })).id });
    } catch (error) {
      if (planned.length === 1 || !(error instanceof ApiError) || !error.answered) throw error;
      submitted.push({ guest, error });
    }
  }
  return submitted;
}

interface Props {
  action: Action;
  value: Value;
  back: () => void;
  next: (submitted: Submission[]) => void;
  close: () => void;
}

export function Confirm({ action, value, back, next, close }: Props) {
  const client = useClient();
  const requests = [action.request(value)].flat();
  const [typed, setTyped] = useState("");
  const [key] = useState(() => crypto.getRandomValues(new Uint32Array(4)).join("-"));
  const plans = useQuery({
    queryKey: ["plan", key],
    queryFn: ({ signal }) => planAll(client, requests, signal),
    staleTime: Infinity,
  });
  const { planned = [], refused = [] } = plans.data ?? {};
  const run = useMutation({
    mutationFn: () => submitAll(client, planned, key),
    onSuccess: (submitted) => next([...submitted, ...refused]),
  });
  const destroys = action.destroys?.unless?.(value) ? undefined : action.destroys;
  const ready = planned.length > 0 && !run.isPending && (!destroys || typed === destroys.name);
  const buttons = (
    <>
      <Button type="submit" variant={destroys ? "danger" : "primary"} isDisabled={!ready} isLoading={run.isPending}>
        {action.verb}
      </Button>
      {action.fields && (
        <Button variant="secondary" isDisabled={run.isPending} onClick={back}>
          Back
        </Button>
      )}
      <Button variant="link" isDisabled={run.isPending} onClick={close}>
        Cancel
      </Button>
    </>
  );
  return (
    <Step submit={() => run.mutate()} buttons={buttons}>
      {refused.map(({ guest, error }, i) => (
        <Refusal key={i} title={requests.length > 1 ? `${guest} is skipped` : "The command is refused"} error={error} />
      ))}
      <Loaded query={plans} what="the plan">
        {() => planned[0] && <Plan plans={planned.map(({ plan }) => plan)} request={planned[0].request} />}
      </Loaded>
      {planned.length > 0 && destroys && (
        <>
          <Alert variant="warning" isInline component="h2" title={destroys.warning} />
          <Input field={{ name: "confirmation", label: `Type ${destroys.name} to confirm` }} value={typed} set={setTyped} />
        </>
      )}
      {run.error && <Refusal title="The submission has failed; it is safe to repeat" error={run.error} />}
    </Step>
  );
}
