import { Alert } from "@patternfly/react-core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import type { Client } from "../api/client.ts";
import { useClient } from "../api/session.ts";
import { resultOf } from "../widgets/CommandProgress.tsx";
import { Refusal } from "./Step.tsx";
import { guestOf, submitAll, type Planned, type Submission } from "./submission.ts";
import { Watch } from "./Watch.tsx";

/** How long a guest may take to answer after its reboot. */
const bootMinutes = 5;

const hasAgent = async (client: Client, guest: string) =>
  (await client.get("/v1/guests/settings", { guest })).agent === "connected";

async function pause(signal: AbortSignal) {
  await new Promise((resolve) => setTimeout(resolve, 1000));
  signal.throwIfAborted();
}

async function awaitSuccess(client: Client, id: number, signal: AbortSignal) {
  let result = "in progress";
  while (result === "in progress") {
    await pause(signal);
    result = resultOf(await client.get("/v1/commands/{id}", { id, fresh: true }));
  }
  if (result !== "succeeded") throw new Error("a reboot has not succeeded");
}

async function awaitAgent(client: Client, guest: string, signal: AbortSignal) {
  const deadline = performance.now() + 60_000 * bootMinutes;
  while (!(await hasAgent(client, guest))) {
    if (performance.now() > deadline) throw new Error(`the agent of ${guest} has not answered within ${bootMinutes} minutes`);
    await pause(signal);
  }
}

async function roll(client: Client, { planned, key }: Turns, signal: AbortSignal, began: (submitted: Submission[]) => void) {
  for (const guest of planned.map(({ request }) => guestOf(request))) {
    if (!(await hasAgent(client, guest))) throw new Error(`${guest} has no connected agent, so its return could not be seen`);
  }
  for (const [i, one] of planned.entries()) {
    signal.throwIfAborted();
    const guest = guestOf(one.request);
    const { submitted } = await submitAll(client, [one], `${key}-${i}`);
    const [command] = submitted;
    if (!command || "error" in command) throw new Error(`the plan for ${guest} has changed`);
    began(submitted);
    await awaitSuccess(client, command.id, signal);
    await awaitAgent(client, guest, signal);
  }
  return planned.length;
}

/** Confirmed reboots that have yet to be submitted. */
export interface Turns {
  planned: Planned[];
  key: string;
}

/** Reboots each guest once the previous one answers again. It stops at the first failure, and when the dialog closes. */
export function Rolling({ turns, close }: { turns: Turns; close: () => void }) {
  const client = useClient();
  const [submitted, setSubmitted] = useState<Submission[]>([]);
  const run = useQuery({
    queryKey: ["rolling", turns.key],
    queryFn: ({ signal }) => roll(client, turns, signal, (next) => setSubmitted((earlier) => [...earlier, ...next])),
    staleTime: Infinity,
    refetchOnWindowFocus: false, // which would repeat it after a failure
    refetchOnReconnect: false,
  });
  const waiting = turns.planned.slice(submitted.length).map(({ request }) => guestOf(request));
  const rest = waiting.length > 0 ? `Not rebooted: ${waiting.join(", ")}` : "The last guest has not answered";
  return (
    <Watch submitted={submitted} isPartial={!run.isSuccess} close={close} finish={close}>
      {run.isPending && (
        <Alert variant="info" isInline isLiveRegion component="h2" title="Keep this dialog open until all guests have answered">
          {rest}
        </Alert>
      )}
      {run.error && <Refusal title={rest} error={run.error} />}
    </Watch>
  );
}
