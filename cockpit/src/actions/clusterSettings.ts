// Actions for the settings of the cluster.
import type { Schemas } from "../api/types.ts";
import type { Action } from "./action.ts";

type Setting = Schemas["ClusterSetting"];

export const editSetting = ({ name, description, cluster, value }: Setting): Action => ({
  verb: "Edit",
  title: `Set ${name} for the cluster`,
  fields: [{ name, label: "Value", initial: cluster ?? value, help: `${description}.` }],
  request: (entered) => ({ kind: "cluster.set", args: { set: { [name]: entered(name) } } }),
});

export const unsetSetting = ({ name }: Setting): Action => ({
  verb: "Unset",
  title: `Remove the cluster's value of ${name}`,
  request: () => ({ kind: "cluster.set", args: { unset: [name] } }),
});

export const forgetHost = (hosts: string[]): Action => ({
  verb: "Forget a former host",
  title: "Remove the values of a former host's virtlvm.toml",
  explanation: "A host that still runs stores its values again.",
  fields: [{ name: "forget", label: "Host", choices: hosts, initial: hosts[0] }],
  request: (entered) => ({ kind: "cluster.set", args: { forget: [entered("forget")] } }),
});
