// The actions of the page: what each asks for, and the command that it submits.
import type { CommandRequest, Guest, Volume } from "../api/types";
import { formatSize, parseSize } from "../format";

export interface Field {
  name: string;
  label: string;
  /** A text field by default. "host" and "vg" offer the cluster's hosts and volume groups. */
  type?: "checkbox" | "host" | "vg";
  optional?: boolean;
  help?: string;
  /** A host that is not offered. */
  except?: string;
}

export interface Action {
  verb: string;
  title: string;
  fields?: Field[];
  /** What is lost, and the name that the user must type. */
  destroys?: { warning: string; name: string };
  /** `value` returns the text of a field, which is empty for a cleared checkbox. Throws if a value is invalid. */
  request: (value: (field: string) => string) => CommandRequest;
}

const zero: Field = { name: "zero", label: "Zero the new space of a raw volume, even if that is slow", type: "checkbox" };
const sizeHelp = "A number and a binary unit, such as 512M or 20G.";

export const start = ({ name: guest }: Guest): Action => ({
  verb: "Start",
  title: `Start ${guest}`,
  fields: [{ name: "on", label: "Host", type: "host", optional: true }],
  request: (value) => ({ kind: "guest.start", args: { guest, on: value("on") || undefined } }),
});

export const shutDown = ({ name: guest }: Guest): Action => ({
  verb: "Shut down",
  title: `Shut down ${guest}`,
  request: () => ({ kind: "guest.stop", args: { guest } }),
});

export const powerOff = ({ name: guest }: Guest): Action => ({
  verb: "Power off",
  title: `Power off ${guest}`,
  destroys: { name: guest, warning: "The guest loses all data that it has not written to its disks." },
  request: () => ({ kind: "guest.stop", args: { guest, force: true } }),
});

export const migrate = ({ name: guest, host }: Guest): Action => ({
  verb: "Migrate",
  title: `Migrate ${guest}`,
  fields: [{ name: "to", label: "Destination", type: "host", except: host, help: "The definition moves with the guest." }],
  request: (value) => ({ kind: "guest.move", args: { guest, to_host: value("to") } }),
});

export const register = ({ name: guest }: Guest): Action => ({
  verb: "Register",
  title: `Register ${guest}, so that any host can start it`,
  request: () => ({ kind: "guest.register", args: { guest } }),
});

export const enableHA = ({ name: guest }: Guest): Action => ({
  verb: "Enable HA",
  title: `Restart ${guest} automatically if its host fails`,
  request: () => ({ kind: "ha.enable", args: { guest } }),
});

export const disableHA = ({ name: guest }: Guest): Action => ({
  verb: "Disable HA",
  title: `Disable the automatic restart of ${guest}`,
  request: () => ({ kind: "ha.disable", args: { guest } }),
});

export const backUp = ({ name: guest }: Guest): Action => ({
  verb: "Back up",
  title: `Back up ${guest}`,
  fields: [
    { name: "dir", label: "Directory", help: "An absolute path on the guest's host." },
    { name: "full", label: "Full backup, even if an incremental one is possible", type: "checkbox" },
  ],
  request: (value) => ({ kind: "backup.create", args: { guest, dir: value("dir"), full: Boolean(value("full")) } }),
});

export const createSnapshot = (guest: string): Action => ({
  verb: "Create snapshot",
  title: `Create a snapshot of ${guest}`,
  fields: [
    { name: "name", label: "Name", optional: true, help: "By default, the time in UTC." },
    { name: "description", label: "Description", optional: true },
  ],
  request: (value) => ({ kind: "snapshot.create", args: { guest, name: value("name"), description: value("description") } }),
});

export const revert = (guest: string, name: string): Action => ({
  verb: "Revert",
  title: `Revert ${guest} to snapshot ${name}`,
  destroys: { name: guest, warning: "All changes to the guest's disks since its current snapshot are lost." },
  request: () => ({ kind: "snapshot.revert", args: { guest, name } }),
});

export const deleteSnapshot = (guest: string, name: string): Action => ({
  verb: "Delete",
  title: `Delete snapshot ${name} of ${guest}`,
  destroys: { name, warning: "The guest can no longer be reverted to this snapshot." },
  request: () => ({ kind: "snapshot.delete", args: { guest, name } }),
});

export const createVolume: Action = {
  verb: "Create volume",
  title: "Create a volume",
  fields: [
    { name: "vg", label: "Volume group", type: "vg" },
    { name: "name", label: "Name" },
    { name: "size", label: "Size", help: sizeHelp },
    { name: "thin", label: "Thin: a qcow2 volume that grows on demand", type: "checkbox" },
    zero,
  ],
  request: (value) => ({
    kind: "volume.create",
    args: {
      volume: `${value("vg")}/${value("name")}`,
      size: parseSize(value("size")),
      thin: Boolean(value("thin")),
      zero: Boolean(value("zero")),
    },
  }),
};

export const resize = ({ name: volume, size, virtual_size }: Volume): Action => ({
  verb: "Resize",
  title: `Resize ${volume}`,
  fields: [{ name: "size", label: "New size", help: `At least ${formatSize(virtual_size ?? size)}. ${sizeHelp}` }, zero],
  request: (value) => ({ kind: "volume.resize", args: { volume, size: parseSize(value("size")), zero: Boolean(value("zero")) } }),
});

export const deleteVolume = ({ name: volume }: Volume): Action => ({
  verb: "Delete",
  title: `Delete ${volume}`,
  destroys: { name: volume, warning: "All data on the volume is lost." },
  request: () => ({ kind: "volume.delete", args: { volume } }),
});

export const drain = (host: string): Action => ({
  verb: "Drain",
  title: `Drain ${host}`,
  fields: [{ name: "to", label: "Destination", type: "host", optional: true, except: host }],
  request: (value) => ({ kind: "host.drain", args: { host, to: value("to") || undefined } }),
});

export const restore = (host: string): Action => ({
  verb: "Restore",
  title: `Return ${host} to service`,
  request: () => ({ kind: "host.restore", args: { host } }),
});
