// Actions for the drives of a guest. A change applies to the running guest and to its definition.
import { isOff, type Drive, type Guest } from "../api/types";
import { checkbox, ifSet, type Action } from "./action";
import { createVolume, volumeName } from "./volumes";

const both = (guest: Guest) => ({ guest: guest.name, live: !isOff(guest), config: true });

/** Returns "vg/lv", unless the drive is empty or has another kind of source. */
export const volumeOf = ({ source }: Drive) => (source?.startsWith("/") ? undefined : source);

export const attach = (guest: Guest, volume?: string): Action => ({
  verb: "Attach volume",
  title: `Attach ${volume ?? "a volume"} to ${guest.name}`,
  fields: volume ? undefined : [{ name: "volume", label: "Volume", type: "volume" }],
  request: (value) => ({ kind: "guest.attach", args: { ...both(guest), volume: volume ?? value("volume") } }),
});

export function addDisk(guest: Guest, drives: Drive[]): Action {
  const vg = drives.map(volumeOf).find(Boolean)?.split("/")[0];
  const letter = Array.from("abcdefghijklmnopqrstuvwxyz").find((last) => !drives.some(({ target }) => target === `vd${last}`));
  const create = createVolume(vg, `${guest.name.replace(/[^\w.+-]/g, "_")}-vd${letter ?? ""}`, (value) => ({
    owner: guest.uuid,
    unencrypted: Boolean(value("unencrypted")),
  }));
  const unencrypted = checkbox("unencrypted", "Do not encrypt", {
    help: "Otherwise the disk is encrypted if another disk of the guest is.",
    advanced: true,
  });
  return {
    ...create,
    fields: [...(create.fields ?? []), unencrypted],
    verb: "Add disk",
    title: `Add a disk to ${guest.name}`,
    explanation: "This step creates the volume, and the next one attaches it.",
    next: (value) => attach(guest, volumeName(value)),
  };
}

export const insert = (guest: Guest, { target }: Drive): Action => ({
  verb: "Insert",
  title: `Insert a medium into drive ${target} of ${guest.name}`,
  fields: [{ name: "volume", label: "Volume", type: "volume" }],
  request: (value) => ({ kind: "guest.attach", args: { ...both(guest), volume: value("volume"), target, cdrom: true } }),
});

export const detach = (guest: Guest, { target, device }: Drive): Action => ({
  verb: device === "cdrom" ? "Eject" : "Detach",
  title: `${device === "cdrom" ? "Eject the medium from drive" : "Detach disk"} ${target} of ${guest.name}`,
  explanation: "Its volume is kept. In a running guest, unmount it first.",
  request: () => ({ kind: "guest.detach", args: { ...both(guest), disk: target } }),
});

export const moveDisks = ({ name: guest }: Guest): Action => ({
  verb: "Move disks",
  title: `Move the disks of ${guest} to another volume group`,
  fields: [
    { name: "to-vg", label: "Destination", type: "vg" },
    checkbox("delete-source", "Delete the old volumes", { help: "Only after the copies have been verified." }),
  ],
  request: (value) => ({
    kind: "guest.move",
    args: { guest, to_vg: value("to-vg"), delete_source: ifSet(value("delete-source"), Boolean) },
  }),
});
