// Actions for the drives of a guest. A change applies to the running guest and to its definition.
import { isOff, type Drive, type Guest, type Volume } from "../api/types.ts";
import { parseSize } from "../format.ts";
import { checkbox, ifSet, sizeHelp, type Action, type Field, type Value } from "./action.ts";
import { isMedium } from "./volumes.ts";

/** Returns "vg/lv", unless the drive is empty or has another kind of source. */
export const volumeOf = ({ source }: Drive) => (source?.startsWith("/") ? undefined : source);

/** While a host does not respond, the purpose of an unused volume is unknown. The daemon then decides. */
const isUnused = ({ purpose, guests }: Volume) => purpose === "unattached" || (purpose === "unknown" && guests.length === 0);

function volumeFields(guest: Guest, drives: Drive[], device: "disk" | "cdrom"): Field[] {
  function suits(volume: Volume, value: Value) {
    const isOwn = volume.guest === guest.name;
    const isAttached = drives.some(({ source }) => source === volume.name) || (isOwn && volume.purpose === "disk");
    if (isAttached) return false;
    if (volume.purpose === "template") return device === "cdrom" && isMedium(volume);
    if (!isUnused(volume) && volume.purpose !== "disk") return false;
    return isOwn || !volume.guest || Boolean(value("allow-in-use"));
  }
  return [
    { name: "volume", label: "Volume", type: "volume", suits },
    checkbox("allow-in-use", "Allow a disk of another guest", { help: "Only one of the two guests can then run at a time." }),
  ];
}

const attachment = ({ name }: Guest, value: Value) => ({
  guest: name,
  volume: value("volume"),
  allow_in_use: ifSet(value("allow-in-use"), Boolean),
});

export const attach = (guest: Guest, drives: Drive[]): Action => ({
  verb: "Attach volume",
  title: `Attach a volume to ${guest.name}`,
  fields: volumeFields(guest, drives, "disk"),
  request: (value) => ({ kind: "guest.attach", args: attachment(guest, value) }),
});

export const addDisk = ({ name: guest }: Guest): Action => ({
  verb: "Add disk",
  title: `Add a disk to ${guest}`,
  fields: [
    { name: "size", label: "Size", help: sizeHelp },
    { name: "vg", label: "Volume group", type: "vg", optional: true, help: "By default, that of its first disk." },
    checkbox("unencrypted", "Do not encrypt", {
      help: "Otherwise the disk is encrypted if another disk of the guest is.",
      advanced: true,
    }),
  ],
  request: (value) => ({
    kind: "guest.add-disk",
    args: {
      guest,
      size: parseSize(value("size")),
      vg: value("vg") || undefined,
      unencrypted: ifSet(value("unencrypted"), Boolean),
    },
  }),
});

export const insert = (guest: Guest, { target }: Drive, drives: Drive[]): Action => ({
  verb: "Insert",
  title: `Insert a medium into drive ${target} of ${guest.name}`,
  fields: volumeFields(guest, drives, "cdrom"),
  request: (value) => ({ kind: "guest.attach", args: { ...attachment(guest, value), target, cdrom: true } }),
});

export const insertFile = ({ name: guest }: Guest, { target }: Drive): Action => ({
  verb: "Copy ISO",
  title: `Copy an ISO file into drive ${target} of ${guest}`,
  explanation: "The file is copied to a volume, which is deleted with the guest.",
  fields: [{ name: "file", label: "ISO file", help: "An absolute path on the connected host." }],
  request: (value) => ({ kind: "guest.insert", args: { guest, file: value("file"), target } }),
});

export const detach = (guest: Guest, { target, device }: Drive): Action => ({
  verb: device === "cdrom" ? "Eject" : "Detach",
  title: `${device === "cdrom" ? "Eject the medium from drive" : "Detach disk"} ${target} of ${guest.name}`,
  explanation: "Its volume is kept. In a running guest, unmount it first.",
  destroys:
    device === "cdrom" || isOff(guest)
      ? undefined
      : { name: target, warning: "The running guest loses the disk, and all data that it has not written to it." },
  request: () => ({ kind: "guest.detach", args: { guest: guest.name, disk: target } }),
});

export const moveDisks = ({ name: guest }: Guest): Action => ({
  verb: "Move disks",
  title: `Move the disks of ${guest} to another volume group`,
  fields: [
    { name: "to-vg", label: "Destination", type: "vg" },
    checkbox("delete-source", "Delete the old volumes", { help: "Only after the copies have been verified." }),
  ],
  destroys: { name: guest, warning: "The old volumes are deleted.", unless: (value) => !value("delete-source") },
  request: (value) => ({
    kind: "guest.move",
    args: { guest, to_vg: value("to-vg"), delete_source: ifSet(value("delete-source"), Boolean) },
  }),
});
