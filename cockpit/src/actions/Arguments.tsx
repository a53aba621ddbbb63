import { Button, ExpandableSection } from "@patternfly/react-core";
import { useState } from "react";
import { reader, type Action, type Field } from "./action";
import { Input } from "./Input";
import { Refusal, Step } from "./Step";

interface Props {
  action: Action;
  initial: Record<string, string>;
  next: (entered: Record<string, string>) => void;
  close: () => void;
}

export function Arguments({ action: { fields = [], request }, initial, next, close }: Props) {
  const [entered, setEntered] = useState(initial);
  const [error, setError] = useState<Error>();
  const value = reader(fields, entered);
  const shown = fields.filter((field) => field.shownIf?.(value) !== false);
  const advanced = shown.filter((field) => field.advanced);
  const complete = shown.every((field) => field.optional || field.type === "checkbox" || value(field.name));
  const submit = () => {
    try {
      request(value);
      next(entered);
    } catch (invalid) {
      setError(invalid as Error);
    }
  };
  const input = (field: Field) => (
    <Input
      key={field.name}
      field={field}
      value={entered[field.name] ?? field.initial}
      set={(text) => setEntered((others) => ({ ...others, [field.name]: text }))}
    />
  );
  const buttons = (
    <>
      <Button type="submit" isDisabled={!complete}>
        Show plan
      </Button>
      <Button variant="link" onClick={close}>
        Cancel
      </Button>
    </>
  );
  return (
    <Step submit={submit} buttons={buttons}>
      {shown.filter((field) => !field.advanced).map(input)}
      {advanced.length > 0 && (
        <ExpandableSection toggleText="More options">
          <div className="stack">{advanced.map(input)}</div>
        </ExpandableSection>
      )}
      {error && <Refusal title="Invalid input" error={error} />}
    </Step>
  );
}
