import { Checkbox, FormGroup, FormHelperText, FormSelect, FormSelectOption, TextInput } from "@patternfly/react-core";
import { useLive } from "../api/session";
import { Loaded } from "../widgets/Loaded";
import type { Field } from "./catalog";

interface Props {
  field: Field;
  value: string;
  set: (value: string) => void;
}

function Choice({ field, value, set, names }: Props & { names: string[] }) {
  return (
    <FormSelect id={field.name} value={value} onChange={(_, name) => set(name)}>
      <FormSelectOption value="" label={field.optional ? "Automatic" : "Select"} />
      {names.map((name) => (
        <FormSelectOption key={name} value={name} label={name} />
      ))}
    </FormSelect>
  );
}

function HostChoice(props: Props) {
  return (
    <Loaded query={useLive("/v1/hosts")} what="the hosts">
      {(hosts) => <Choice {...props} names={hosts.map((host) => host.name).filter((name) => name !== props.field.except)} />}
    </Loaded>
  );
}

function GroupChoice(props: Props) {
  return (
    <Loaded query={useLive("/v1/status")} what="the volume groups">
      {({ vgs }) => <Choice {...props} names={vgs.filter((vg) => vg.in_scope).map((vg) => vg.name)} />}
    </Loaded>
  );
}

export function Input(props: Props) {
  const { field, value, set } = props;
  if (field.type === "checkbox") {
    return <Checkbox id={field.name} label={field.label} isChecked={Boolean(value)} onChange={(_, on) => set(on ? "on" : "")} />;
  }
  return (
    <FormGroup fieldId={field.name} label={field.label} isRequired={!field.optional}>
      {field.type === "host" && <HostChoice {...props} />}
      {field.type === "vg" && <GroupChoice {...props} />}
      {!field.type && <TextInput id={field.name} value={value} autoComplete="off" onChange={(_, text) => set(text)} />}
      {field.help && <FormHelperText className="subtle">{field.help}</FormHelperText>}
    </FormGroup>
  );
}
