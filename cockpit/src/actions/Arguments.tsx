import { Button } from "@patternfly/react-core";
import { useState } from "react";
import { reader, type Action } from "./action.ts";
import { Fields, isComplete } from "./Fields.tsx";
import { Refusal, Step } from "./Step.tsx";

interface Props {
  action: Action;
  initial: Record<string, string>;
  next: (entered: Record<string, string>) => void;
  close: () => void;
}

export function Arguments({ action: { fields = [], request }, initial, next, close }: Props) {
  const [entered, setEntered] = useState(initial);
  const [error, setError] = useState<Error>();
  const submit = () => {
    try {
      request(reader(fields, entered));
      next(entered);
    } catch (invalid) {
      setError(invalid as Error);
    }
  };
  const buttons = (
    <>
      <Button type="submit" isDisabled={!isComplete(fields, entered)}>
        Show plan
      </Button>
      <Button variant="link" onClick={close}>
        Cancel
      </Button>
    </>
  );
  return (
    <Step submit={submit} buttons={buttons}>
      <Fields fields={fields} entered={entered} setEntered={setEntered} />
      {error && <Refusal title="Invalid input" error={error} />}
    </Step>
  );
}
