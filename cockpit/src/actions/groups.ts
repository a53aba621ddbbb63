// Actions for volume groups.
import type { Action, Field } from "./action.ts";

const device: Field = {
  name: "device",
  label: "LUN",
  help: "Its WWID, or its device on the connected host. It must be empty and mapped to every host.",
};

export const createGroup: Action = {
  verb: "Create volume group",
  title: "Create a volume group on a new LUN",
  fields: [{ name: "vg", label: "Name" }, device],
  request: (value) => ({ kind: "vg.create", args: { vg: value("vg"), device: value("device") } }),
};

export const extend = (vg: string): Action => ({
  verb: "Extend",
  title: `Add a LUN to ${vg}`,
  fields: [device],
  request: (value) => ({ kind: "vg.extend", args: { vg, device: value("device") } }),
});

export const grow = (vg: string): Action => ({
  verb: "Grow",
  title: `Grow ${vg}`,
  explanation: "Enlarge its LUNs on the array first. All hosts then rescan them.",
  request: () => ({ kind: "vg.grow", args: { vg } }),
});

export const reduce = (vg: string, lun: string): Action => ({
  verb: "Remove",
  title: `Remove LUN ${lun} from ${vg}`,
  explanation: "Its volumes move to the other LUNs.",
  request: () => ({ kind: "vg.reduce", args: { vg, device: lun } }),
});

export const evacuate = (vg: string): Action => ({
  verb: "Evacuate",
  title: `Move all volumes off ${vg}`,
  fields: [{ name: "to-vg", label: "Destination", type: "vg", except: vg }],
  destroys: { name: vg, warning: "Each original is deleted after it has been copied. The volume group takes no new volumes." },
  request: (value) => ({ kind: "vg.evacuate", args: { vg, to_vg: value("to-vg") } }),
});

export const reopen = (vg: string): Action => ({
  verb: "Reopen",
  title: `Let ${vg} take new volumes again`,
  request: () => ({ kind: "vg.evacuate", args: { vg, reopen: true } }),
});

export const removeGroup = (vg: string): Action => ({
  verb: "Remove",
  title: `Remove the empty volume group ${vg}`,
  destroys: { name: vg, warning: "All hosts stop using its LUNs." },
  request: () => ({ kind: "vg.remove", args: { vg } }),
});
