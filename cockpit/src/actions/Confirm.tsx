import { Alert, Button } from "@patternfly/react-core";
import { useMutation, useQuery } from "@tanstack/react-query";
import { useMemo, useState } from "react";
import { ApiError } from "../api/client.ts";
import { useClient } from "../api/session.ts";
import type { CommandRequest } from "../api/types.ts";
import { Loaded } from "../widgets/Loaded.tsx";
import type { Action, Value } from "./action.ts";
import { Input } from "./Input.tsx";
import { Oversize } from "./Oversize.tsx";
import { Plan } from "./Plan.tsx";
import type { Turns } from "./Rolling.tsx";
import { Refusal, Step } from "./Step.tsx";
import { planAll, submitAll, type Submission } from "./submission.ts";

interface Props {
  action: Action;
  value: Value;
  back: () => void;
  next: (submitted: Submission[]) => void;
  /** Replaces `next` for a rolling action. */
  roll: (turns: Turns) => void;
  close: () => void;
}

/** One confirmation. The requests whose plans have changed by the time of their submission get another. */
interface Round {
  key: string;
  requests: CommandRequest[];
  /** The outcome of the other requests. It is absent in the first round. */
  earlier?: Submission[];
}

const newKey = () => crypto.getRandomValues(new Uint32Array(4)).join("-");

function Changed({ accepted }: { accepted: Submission[] }) {
  return (
    <Alert variant="warning" role="alert" isInline component="h2" title="The plan has changed">
      {accepted.length === 0
        ? "Nothing was done. Review the new plan."
        : `The command was submitted for ${accepted.map(({ guest }) => guest).join(", ")}. Review the new plan for the others.`}
    </Alert>
  );
}

function Review({
  action,
  value,
  back,
  next,
  roll,
  close,
  round,
  repeat,
}: Props & { round: Round; repeat: (round: Round) => void }) {
  const client = useClient();
  const { key, requests, earlier = [] } = round;
  const [typed, setTyped] = useState("");
  const plans = useQuery({
    queryKey: ["plan", key],
    queryFn: ({ signal }) => planAll(client, requests, key, signal, action.check),
    staleTime: Infinity,
  });
  const { planned = [], refused = [] } = plans.data ?? {};
  // Typing the confirmation must not render hundreds of plans again.
  const shown = useMemo(() => plans.data && <Plan plans={plans.data.planned.map(({ plan }) => plan)} />, [plans.data]);
  const run = useMutation({
    mutationFn: () => submitAll(client, planned, key),
    onSuccess: ({ submitted, stale }) => {
      const settled = [...earlier, ...submitted, ...refused];
      if (stale.length === 0) next(settled);
      else repeat({ key: newKey(), requests: stale, earlier: settled });
    },
  });

  const accepted = earlier.filter((one) => "id" in one);
  const isOneOfSeveral = requests.length + earlier.length > 1;
  const onceStopped = isOneOfSeveral ? undefined : refused[0]?.onceStopped;
  const refusal = onceStopped ? "The guest is still running" : "The command is refused";
  const destroys = action.destroys?.unless?.(value) ? undefined : action.destroys;
  const listsLosses = planned.some(({ plan }) => plan.losses?.length);
  const ready = planned.length > 0 && !run.isPending && (!destroys || typed === destroys.name);
  const begin = () => (action.rolling?.(value) ? roll({ planned, key }) : run.mutate());
  const isRefused = run.error instanceof ApiError && run.error.answered;
  const buttons = (
    <>
      <Button
        type="submit"
        variant={destroys || listsLosses ? "danger" : "primary"}
        isDisabled={!ready}
        isLoading={run.isPending}
      >
        {action.verb}
      </Button>
      {action.fields && accepted.length === 0 && (
        <Button variant="secondary" isDisabled={run.isPending} onClick={back}>
          Back
        </Button>
      )}
      <Button
        variant="link"
        isDisabled={run.isPending}
        onClick={accepted.length === 0 ? close : () => next([...earlier, ...refused])}
      >
        {accepted.length === 0 ? "Cancel" : "Skip the others"}
      </Button>
    </>
  );
  return (
    <Step submit={() => ready && begin()} buttons={buttons}>
      {round.earlier && <Changed accepted={accepted} />}
      {refused.map(({ guest, error }, i) => (
        <Refusal key={i} title={isOneOfSeveral ? `${guest} is skipped` : refusal} error={error} />
      ))}
      {planned[0] && <Oversize planned={planned[0]} />}
      <Loaded query={plans} what="the plan">
        {() => (onceStopped ? <Plan plans={[onceStopped]} /> : planned.length > 0 && shown)}
      </Loaded>
      {planned.length > 0 && destroys && (
        <>
          {!listsLosses && <Alert variant="warning" isInline component="h2" title={destroys.warning} />}
          <Input field={{ name: "confirmation", label: `Type ${destroys.name} to confirm` }} value={typed} set={setTyped} />
        </>
      )}
      {run.error && (
        <Refusal
          title={isRefused ? "The command is refused" : "The submission has failed; it is safe to repeat"}
          error={run.error}
        />
      )}
    </Step>
  );
}

/** Shows the plans of an action. After the user's confirmation, each command runs as it was shown, or not at all. */
export function Confirm(props: Props) {
  const [round, setRound] = useState<Round>(() => ({ key: newKey(), requests: [props.action.request(props.value)].flat() }));
  return <Review key={round.key} {...props} round={round} repeat={setRound} />;
}
