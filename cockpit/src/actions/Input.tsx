import { Checkbox, FormGroup, FormHelperText, FormSelect, FormSelectOption, TextArea, TextInput } from "@patternfly/react-core";
import { useEffect } from "react";
import { useLive } from "../api/session.ts";
import type { Host, Volume } from "../api/types.ts";
import { Loaded } from "../widgets/Loaded.tsx";
import type { Field, Value } from "./action.ts";

interface Props {
  field: Field;
  /** Reads the other fields. */
  form?: Value;
  /** Undefined until the field has had a value. */
  value?: string;
  set: (value: string) => void;
}

/** Fills in a required field for which there is only one candidate. */
function useOnly({ field, value, set }: Props, [first, ...others]: string[]) {
  useEffect(() => {
    if (value === undefined && !field.optional && first && others.length === 0) set(first);
  });
}

function Choice({ names, labels, ...props }: Props & { names: string[]; labels?: Map<string, string> }) {
  const { field, value = "", set } = props;
  const offered = [...new Set(names)].filter((name) => name !== field.except);
  useOnly(props, offered);
  return (
    <FormSelect id={field.name} value={value} onChange={(_, name) => set(name)}>
      {!field.choices && (
        <FormSelectOption value="" label={field.optional ? "Automatic" : offered.length > 0 ? "Select" : "None available"} />
      )}
      {offered.map((name) => (
        <FormSelectOption key={name} value={name} label={labels?.get(name) ?? name} />
      ))}
    </FormSelect>
  );
}

const isUp = ({ state, daemon }: Host) => daemon !== undefined && state !== "fail" && state !== "dead";

function HostChoice(props: Props) {
  return (
    <Loaded query={useLive("/v1/hosts")} what="the hosts">
      {(hosts) => <Choice {...props} names={hosts.filter(isUp).map((host) => host.name)} />}
    </Loaded>
  );
}

function GroupChoice(props: Props) {
  return (
    <Loaded query={useLive("/v1/vgs")} what="the volume groups">
      {(vgs) => <Choice {...props} names={vgs.flatMap((vg) => (vg.evacuating ? [] : vg.name))} />}
    </Loaded>
  );
}

function NetworkChoice(props: Props) {
  return (
    <Loaded query={useLive("/v1/cluster/networks")} what="the networks">
      {(names) => <Choice {...props} names={[...names, "none"]} />}
    </Loaded>
  );
}

function labelOf({ name, guest, target, purpose, template_name: alias }: Volume) {
  if (purpose === "template" || !guest) return alias ?? name;
  return `${name} (${target ?? "an unattached disk"} of ${guest})`;
}

function VolumeChoice(props: Props) {
  const query = useLive("/v1/volumes", { purposes: true });
  const { field, form = () => "", value, set } = props;
  const offered = query.data?.filter((volume) => field.suits?.(volume, form)) ?? [];
  // A selection that the list no longer shows must not be submitted.
  const isWithdrawn = query.isSuccess && value && !offered.some(({ name }) => name === value);
  useEffect(() => {
    if (isWithdrawn) set("");
  });
  const labels = new Map(offered.map((volume) => [volume.name, labelOf(volume)]));
  return (
    <Loaded query={query} what="the volumes">
      {() => <Choice {...props} names={[...labels.keys()]} labels={labels} />}
    </Loaded>
  );
}

function Line({ field, value = "", set, list }: Props & { list?: string }) {
  return <TextInput id={field.name} value={value} list={list} autoComplete="off" onChange={(_, text) => set(text)} />;
}

function Password({ field, value = "", set }: Props) {
  return (
    <TextInput id={field.name} type="password" value={value} autoComplete="new-password" onChange={(_, text) => set(text)} />
  );
}

function Lines({ field, value = "", set }: Props) {
  return <TextArea id={field.name} value={value} rows={2} resizeOrientation="vertical" onChange={(_, text) => set(text)} />;
}

function Directory(props: Props) {
  const known = [...new Set(useLive("/v1/backups").data?.flatMap(({ dir }) => dir ?? []))];
  useOnly(props, known);
  return (
    <>
      <Line {...props} list="directories" />
      <datalist id="directories">
        {known.map((dir) => (
          <option key={dir} value={dir} />
        ))}
      </datalist>
    </>
  );
}

const controls = {
  password: Password,
  lines: Lines,
  host: HostChoice,
  vg: GroupChoice,
  network: NetworkChoice,
  volume: VolumeChoice,
  directory: Directory,
};

export function Input(props: Props) {
  const { field, value, set } = props;
  if (field.type === "checkbox") {
    return (
      <FormGroup>
        <Checkbox
          id={field.name}
          label={field.label}
          description={field.help}
          isChecked={Boolean(value)}
          onChange={(_, on) => set(on ? "on" : "")}
        />
      </FormGroup>
    );
  }
  const Control = field.type ? controls[field.type] : Line;
  return (
    <FormGroup fieldId={field.name} label={field.label} isRequired={!field.optional}>
      {field.choices ? <Choice {...props} names={field.choices} /> : <Control {...props} />}
      {field.help && <FormHelperText className="subtle">{field.help}</FormHelperText>}
    </FormGroup>
  );
}
