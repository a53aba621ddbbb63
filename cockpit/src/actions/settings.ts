// Actions that change the settings of a guest.
import type { Guest, Schemas } from "../api/types.ts";
import { parseInteger, parseSize } from "../format.ts";
import { checkbox, edits, ifSet, sizeHelp, subject, words, type Action, type Field, type Value } from "./action.ts";
import { editedLimits, formatLimit, limitFields } from "./limits.ts";

type Settings = Schemas["GuestSettings"];
type Interface = Schemas["GuestInterface"];

const set = (args: Schemas["GuestSetArgs"]) => ({ kind: "guest.set" as const, args });

const ruleFields = (rules: Schemas["PlacementRules"] = {}): Field[] => [
  {
    name: "hosts",
    label: "Allowed hosts",
    initial: rules.hosts?.join(", "),
    optional: true,
    help: "Leave it empty to allow all.",
  },
  { name: "apart", label: "Keep-apart group", initial: rules.apart, optional: true, help: "Its members run on different hosts." },
  {
    name: "together",
    label: "Keep-together group",
    initial: rules.together,
    optional: true,
    help: "Its members run on one host.",
  },
];

/** The fields for what a guest can grow to while it runs. */
export function roomFields(note: string, now?: Settings): Field[] {
  const common = { optional: true, advanced: true, help: `The room to grow without a reboot. ${note}` };
  return [
    { name: "max-cpus", label: "Maximum CPUs", initial: now && String(now.max_cpus ?? now.cpus), ...common },
    { name: "max-memory", label: "Maximum memory", initial: now && `${(now.max_memory ?? now.memory) / 2 ** 20}M`, ...common },
  ];
}

export function editSettings({ name: guest, registered, rules }: Guest, now: Settings): Action {
  const fields: Field[] = [
    { name: "cpus", label: "CPUs", initial: String(now.cpus), help: "More CPUs and memory apply at once if the guest has room." },
    { name: "memory", label: "Memory", initial: `${now.memory / 2 ** 20}M`, help: sizeHelp },
    { name: "boot", label: "Boot order", initial: now.boot?.join(", "), optional: true, help: "Such as: cdrom, disk, network." },
    { name: "description", label: "Description", type: "lines", initial: now.description, optional: true },
    { name: "tags", label: "Tags", initial: now.tags?.join(", "), optional: true },
    ...(registered ? ruleFields(rules) : []),
    ...roomFields("It applies from the next start.", now),
    ...limitFields(now),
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
      const edited = edits(fields, value);
      return set({
        guest,
        cpus: edited("cpus", (text) => parseInteger(text, 1)),
        memory: edited("memory", parseSize),
        max_cpus: edited("max-cpus", (text) => ifSet(text, (number) => parseInteger(number, 1))),
        max_memory: edited("max-memory", (text) => ifSet(text, parseSize)),
        ...editedLimits(fields, value),
        boot: edited("boot", words),
        description: edited("description", String),
        add_tags: edited("tags", (text) => words(text).filter((tag) => !now.tags?.includes(tag))),
        remove_tags: edited("tags", (text) => now.tags?.filter((tag) => !words(text).includes(tag))),
        hosts: edited("hosts", words),
        apart: edited("apart", String),
        together: edited("together", String),
        cpu: edited("cpu", String),
        add_cdrom: ifSet(value("add-cdrom"), Boolean),
        tune_disks: ifSet(value("tune-disks"), Boolean),
        panic_device: ifSet(value("panic-device"), Boolean),
      });
    },
  };
}

export const editAll = (guests: Guest[]): Action => ({
  verb: "Edit settings",
  title: `Edit the settings of ${subject(guests)}`,
  explanation: "An empty field changes nothing.",
  fields: [
    { name: "cpus", label: "CPUs", optional: true },
    { name: "memory", label: "Memory", optional: true, help: sizeHelp },
    { name: "tag", label: "Add tags", optional: true },
    { name: "remove-tag", label: "Remove tags", optional: true },
  ],
  request(value) {
    const changes = {
      cpus: ifSet(value("cpus"), (text) => parseInteger(text, 1)),
      memory: ifSet(value("memory"), parseSize),
      add_tags: ifSet(value("tag"), words),
      remove_tags: ifSet(value("remove-tag"), words),
    };
    if (!Object.values(changes).some(Boolean)) throw new Error("nothing was changed");
    return guests.map(({ name }) => set({ guest: name, ...changes }));
  },
});

export const updateBootKeys = (guest: string): Action => ({
  verb: "Update boot keys",
  title: `Add the current Secure Boot certificates to ${guest}`,
  explanation: "Its other firmware variables are kept.",
  request: () => set({ guest, update_boot_keys: true }),
});

export const protect = (guest: string, on: boolean): Action => ({
  verb: on ? "Protect" : "Unprotect",
  title: on ? `Protect ${guest} and its volumes from deletion` : `Allow the deletion of ${guest}`,
  request: () => set({ guest, protect: on }),
});

export const segmentFields = (nic?: Interface): Field[] => [
  { name: "vlan", label: "VLAN", optional: true, initial: nic?.vlan?.toString() },
  { name: "portgroup", label: "Port group", optional: true, advanced: true, initial: nic?.port_group },
  {
    name: "limit",
    label: "Network limit",
    optional: true,
    advanced: true,
    initial: nic?.limit ? formatLimit(nic.limit) : undefined,
    help: "Bytes per second in each direction, such as 100M.",
  },
];

/** Returns the network with the options that are not empty. */
export function networkOf(value: Value) {
  const options = ["vlan", "portgroup", "limit"].map((name) => ifSet(value(name), (text) => `${name}=${text}`));
  return [value("network"), ...options].filter(Boolean).join(",");
}

function newMAC() {
  const octets = [...crypto.getRandomValues(new Uint8Array(3))].map((octet) => octet.toString(16).padStart(2, "0"));
  return `52:54:00:${octets.join(":")}`;
}

/** Without an address of its own, the daemon would take an existing interface on that network for the new one. */
export const addInterface = (guest: string): Action => ({
  verb: "Add interface",
  title: `Add an interface to ${guest}`,
  fields: [{ name: "network", label: "Network", type: "network" }, ...segmentFields()],
  request: (value) => set({ guest, add_networks: [`${networkOf(value)},mac=${newMAC()}`] }),
});

export function changeInterface(guest: string, nic: Interface): Action {
  const fields: Field[] = [
    { name: "network", label: "Network", type: "network", initial: nic.network },
    ...segmentFields(nic),
    { name: "link", label: "Link", choices: ["up", "down"], initial: nic.down ? "down" : "up" },
  ];
  return {
    verb: "Change",
    title: `Change interface ${nic.mac} of ${guest}`,
    fields,
    request(value) {
      const edited = edits(fields, value);
      const options = ["vlan", "portgroup", "limit", "link"].map((name) => edited(name, (text) => `${name}=${text || "none"}`));
      const network = [edited("network", String) ?? "", ...options.filter(Boolean)].join(",");
      if (!network) throw new Error("nothing was changed");
      return set({ guest, interface: nic.mac, network });
    },
  };
}

export const removeInterface = (guest: string, { mac }: Interface): Action => ({
  verb: "Remove",
  title: `Remove interface ${mac} from ${guest}`,
  request: () => set({ guest, remove_networks: [mac] }),
});
