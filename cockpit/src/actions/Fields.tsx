import { ExpandableSection } from "@patternfly/react-core";
import type { Dispatch, SetStateAction } from "react";
import { reader, type Field } from "./action.ts";
import { Input } from "./Input.tsx";

type Entered = Record<string, string>;

function shownFields(fields: Field[], entered: Entered) {
  const value = reader(fields, entered);
  return fields.filter((field) => field.shownIf?.(value) !== false);
}

/** Reports whether every required field has a value. */
export const isComplete = (fields: Field[], entered: Entered) =>
  shownFields(fields, entered).every(
    (field) => field.optional || field.type === "checkbox" || reader(fields, entered)(field.name),
  );

interface Props {
  fields: Field[];
  entered: Entered;
  setEntered: Dispatch<SetStateAction<Entered>>;
}

export function Fields({ fields, entered, setEntered }: Props) {
  const shown = shownFields(fields, entered);
  const advanced = shown.filter((field) => field.advanced);
  const input = (field: Field) => (
    <Input
      key={field.name}
      field={field}
      form={reader(fields, entered)}
      value={entered[field.name] ?? field.initial}
      set={(text) => setEntered((others) => ({ ...others, [field.name]: text }))}
    />
  );
  return (
    <>
      {shown.filter((field) => !field.advanced).map(input)}
      {advanced.length > 0 && (
        <ExpandableSection toggleText="More options">
          <div className="stack">{advanced.map(input)}</div>
        </ExpandableSection>
      )}
    </>
  );
}
