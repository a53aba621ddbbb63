// An action has three steps: enter its arguments, confirm its plan, and watch the command.
import { ActionGroup, Alert, Button, Form, Modal, ModalBody, ModalHeader } from "@patternfly/react-core";
import { useMutation, useQuery } from "@tanstack/react-query";
import { useState, type ReactNode } from "react";
import { useClient, useLive } from "../api/session";
import type { CommandRequest } from "../api/types";
import { href } from "../route";
import { CommandProgress, resultOf } from "../widgets/CommandProgress";
import { Loaded } from "../widgets/Loaded";
import type { Action } from "./catalog";
import { Input } from "./Input";
import { Plan } from "./Plan";

function Step({ submit, error, children }: { submit: () => void; error?: Error | null; children: ReactNode }) {
  return (
    <Form
      onSubmit={(event) => {
        event.preventDefault();
        submit();
      }}
    >
      {error && <Alert variant="danger" role="alert" isInline title={error.message} />}
      {children}
    </Form>
  );
}

interface Props {
  action: Action;
  close: () => void;
}

type Values = Record<string, string>;

function Arguments({ action, close, initial, next }: Props & { initial: Values; next: (values: Values) => void }) {
  const [values, setValues] = useState(initial);
  const [error, setError] = useState<Error>();
  const fields = action.fields ?? [];
  const complete = fields.every((field) => field.optional || field.type === "checkbox" || values[field.name]);
  const submit = () => {
    try {
      action.request((name) => values[name] ?? "");
      next(values);
    } catch (invalid) {
      setError(invalid as Error);
    }
  };
  return (
    <Step submit={submit} error={error}>
      {fields.map((field) => (
        <Input
          key={field.name}
          field={field}
          value={values[field.name] ?? ""}
          set={(value) => setValues({ ...values, [field.name]: value })}
        />
      ))}
      <ActionGroup>
        <Button type="submit" isDisabled={!complete}>
          Show plan
        </Button>
        <Button variant="link" onClick={close}>
          Cancel
        </Button>
      </ActionGroup>
    </Step>
  );
}

interface ConfirmProps extends Props {
  request: CommandRequest;
  back: () => void;
  next: (command: number) => void;
}

function Confirm({ action, close, request, back, next }: ConfirmProps) {
  const client = useClient();
  const [typed, setTyped] = useState("");
  // One key for all attempts: if a response is lost, a second click does not run the command twice.
  const [key] = useState(() => crypto.getRandomValues(new Uint32Array(4)).join("-"));
  const plan = useQuery({
    queryKey: ["plan", key],
    queryFn: () => client.post("/v1/commands/plan", request),
    staleTime: Infinity,
  });
  const run = useMutation({
    mutationFn: () => client.post("/v1/commands", request, { key }),
    onSuccess: (command) => next(command.id),
  });
  const { destroys } = action;
  const ready = plan.isSuccess && !run.isPending && (!destroys || typed === destroys.name);
  return (
    <Step submit={() => run.mutate()} error={plan.error ?? run.error}>
      {!plan.isError && (
        <Loaded query={plan} what="the plan">
          {(data) => <Plan plan={data} request={request} />}
        </Loaded>
      )}
      {plan.isSuccess && destroys && (
        <>
          <Alert variant="warning" isInline title={destroys.warning} />
          <Input field={{ name: "confirmation", label: `Type ${destroys.name} to confirm` }} value={typed} set={setTyped} />
        </>
      )}
      <ActionGroup>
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
      </ActionGroup>
    </Step>
  );
}

const alerts = {
  "in progress": { variant: "info", title: "The command continues if you close this dialog" },
  succeeded: { variant: "success", title: "The command succeeded" },
  failed: { variant: "danger", title: "The command failed" },
  cancelled: { variant: "warning", title: "The command was cancelled" },
  unknown: { variant: "warning", title: "The result is not known yet" },
  unresolved: { variant: "danger", title: "The result cannot be determined" },
} as const;

function Watch({ id, close }: { id: number; close: () => void }) {
  return (
    <Step submit={close}>
      <Loaded query={useLive("/v1/commands/{id}", { id, fresh: true })} what={`command ${id}`}>
        {(command) => (
          <Alert isInline isLiveRegion {...alerts[resultOf(command)]}>
            <CommandProgress command={command} />
          </Alert>
        )}
      </Loaded>
      <ActionGroup>
        <Button type="submit" autoFocus>
          Done
        </Button>
        <Button variant="link" component="a" href={href("commands", id)} onClick={close}>
          Show history
        </Button>
      </ActionGroup>
    </Step>
  );
}

export function ActionDialog(props: Props) {
  const { action, close } = props;
  const [form, setForm] = useState<{ values: Values; editing: boolean }>({ values: {}, editing: Boolean(action.fields) });
  const [command, setCommand] = useState<number>();
  function step() {
    if (command !== undefined) return <Watch id={command} close={close} />;
    if (form.editing)
      return <Arguments {...props} initial={form.values} next={(values) => setForm({ values, editing: false })} />;
    const request = action.request((name) => form.values[name] ?? "");
    return <Confirm {...props} request={request} back={() => setForm({ ...form, editing: true })} next={setCommand} />;
  }
  return (
    <Modal isOpen variant="medium" position="top" aria-labelledby="action-title" onClose={close}>
      <ModalHeader labelId="action-title" title={action.title} />
      <ModalBody>{step()}</ModalBody>
    </Modal>
  );
}
