// Actions that change the settings of a guest.
import type { Schemas } from "../api/types";
import { parseInteger, parseSize } from "../format";
import { checkbox, ifSet, sizeHelp, words, type Action, type Field, type Value } from "./action";

type Settings = Schemas["GuestSettings"];
type Interface = Schemas["GuestInterface"];

const set = (args: Schemas["GuestSetArgs"]) => ({ kind: "guest.set" as const, args });

export function editSettings(guest: string, now: Settings): Action {
  const fields: Field[] = [
    { name: "cpus", label: "CPUs", initial: String(now.cpus) },
    { name: "memory", label: "Memory", initial: `${now.memory / 2 ** 20}M`, help: sizeHelp },
    { name: "boot", label: "Boot order", initial: now.boot?.join(", "), optional: true, help: "Such as: cdrom, disk, network." },
    { name: "description", label: "Description", type: "lines", initial: now.description, optional: true },
    { name: "tags", label: "Tags", initial: now.tags?.join(", "), optional: true },
    { name: "cpu", label: "CPU model", initial: now.cpu, optional: true, advanced: true, help: "A model, or best." },
    checkbox("add-cdrom", "Add a CD drive"),
    checkbox("tune-disks", "Tune the disks", { advanced: true, help: "Give them the settings of a new guest." }),
    ...(now.panic_device ? [] : [checkbox("panic-device", "Add a panic device", { help: "It reports a crash of the guest." })]),
  ];
  return {
    verb: "Edit settings",
    title: `Edit the settings of ${guest}`,
    fields,
    request(value) {
      // What the user has left alone is not sent, so that it cannot undo the change of somebody else.
      const edited = <T>(name: string, parse: (text: string) => T) =>
        value(name) === (fields.find((field) => field.name === name)?.initial ?? "") ? undefined : parse(value(name));
      return set({
        guest,
        cpus: edited("cpus", (text) => parseInteger(text, 1)),
        memory: edited("memory", parseSize),
        boot: edited("boot", words),
        description: edited("description", String),
        add_tags: edited("tags", (text) => words(text).filter((tag) => !now.tags?.includes(tag))),
        remove_tags: edited("tags", (text) => now.tags?.filter((tag) => !words(text).includes(tag))),
        cpu: edited("cpu", String),
        add_cdrom: ifSet(value("add-cdrom"), Boolean),
        tune_disks: ifSet(value("tune-disks"), Boolean),
        panic_device: ifSet(value("panic-device"), Boolean),
      });
    },
  };
}

export const protect = (guest: string, on: boolean): Action => ({
  verb: on ? "Protect" : "Unprotect",
  title: on ? `Protect ${guest} and its volumes from deletion` : `Allow the deletion of ${guest}`,
  request: () => set({ guest, protect: on }),
});

export const segmentFields = (nic?: Interface): Field[] => [
  { name: "vlan", label: "VLAN", optional: true, initial: nic?.vlan?.toString() },
  { name: "portgroup", label: "Port group", optional: true, advanced: true, initial: nic?.port_group },
];

/** Returns the network with its options. An empty field gets the value `unset`, or is omitted. */
export function networkOf(value: Value, unset = "") {
  const options = ["vlan", "portgroup"].map((name) => ifSet(value(name) || unset, (text) => `${name}=${text}`));
  return [value("network"), ...options].filter(Boolean).join(",");
}

export const addInterface = (guest: string): Action => ({
  verb: "Add interface",
  title: `Add an interface to ${guest}`,
  fields: [{ name: "network", label: "Network", type: "network" }, ...segmentFields()],
  request: (value) => set({ guest, add_networks: [networkOf(value)] }),
});

export const changeInterface = (guest: string, nic: Interface): Action => ({
  verb: "Change",
  title: `Change interface ${nic.mac} of ${guest}`,
  fields: [
    { name: "network", label: "Network", type: "network", initial: nic.network },
    ...segmentFields(nic),
    { name: "link", label: "Link", choices: ["up", "down"], initial: nic.down ? "down" : "up" },
  ],
  request: (value) => set({ guest, interface: nic.mac, network: `${networkOf(value, "none")},link=${value("link")}` }),
});

export const removeInterface = (guest: string, { mac }: Interface): Action => ({
  verb: "Remove",
  title: `Remove interface ${mac} from ${guest}`,
  request: () => set({ guest, remove_networks: [mac] }),
});
