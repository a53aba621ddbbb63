import { Alert, Button } from "@patternfly/react-core";
import { useMutation, useQueryClient } from "@tanstack/react-query";
import { useState } from "react";
import { useClient } from "../api/session.ts";
import { Message } from "../widgets/Message.tsx";
import { reader, type DirectAction } from "./action.ts";
import { Fields, isComplete } from "./Fields.tsx";
import { Refusal, Step } from "./Step.tsx";

/** Sends a request that is not a command, and shows its outcome on each host. */
export function Direct({ action, close }: { action: DirectAction; close: () => void }) {
  const { verb, fields = [], outcomes } = action;
  const [client, cache] = [useClient(), useQueryClient()];
  const [entered, setEntered] = useState({});
  const run = useMutation({
    mutationFn: () => action.send(client, reader(fields, entered)),
    onSettled: () => void cache.invalidateQueries({ queryKey: ["live"] }),
    gcTime: 0, // the fields may contain secrets
  });
  if (run.data) {
    const succeeded = run.data.flatMap(({ host, problem }) => (problem ? [] : host));
    const done = (
      <Button type="submit" autoFocus>
        Done
      </Button>
    );
    return (
      <Step key="outcome" submit={close} buttons={done}>
        {succeeded.length > 0 && (
          <Alert variant="success" isInline isLiveRegion component="h2" title={outcomes.success(succeeded.join(", "))} />
        )}
        {run.data.map(
          ({ host, problem }) =>
            problem && (
              <Alert key={host} variant="warning" role="alert" isInline component="h2" title={outcomes.failure(host)}>
                <Message text={problem} />
              </Alert>
            ),
        )}
      </Step>
    );
  }
  const buttons = (
    <>
      <Button
        type="submit"
        variant={action.danger ? "danger" : "primary"}
        isDisabled={run.isPending || !isComplete(fields, entered)}
        isLoading={run.isPending}
      >
        {verb}
      </Button>
      <Button variant="link" onClick={close}>
        Cancel
      </Button>
    </>
  );
  return (
    <Step submit={() => run.mutate()} buttons={buttons}>
      <Fields fields={fields} entered={entered} setEntered={setEntered} />
      {run.error && <Refusal title="The request has failed" error={run.error} />}
    </Step>
  );
}
