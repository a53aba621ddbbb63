// Actions that create a guest.
import type { Guest } from "../api/types.ts";
import { parseInteger, parseSize } from "../format.ts";
import { href } from "../route.ts";
import { checkbox, ifSet, lines, sizeHelp, words, type Action, type Field, type Value } from "./action.ts";
import { addressesOf, addressFields } from "./addresses.ts";
import { editedLimits, limitFields } from "./limits.ts";
import { networkOf, roomFields, segmentFields } from "./settings.ts";
import { isTemplate } from "./volumes.ts";

const [image, template, iso, pxe] = ["Disk image", "Template", "ISO image", "Network boot"];
const from =
  (...sources: string[]) =>
  (value: Value) =>
    sources.includes(value("source"));

/** `vg` is the name of the option for the volume group. */
const placement = (vg = "vg"): Field[] => [
  { name: "network", label: "Network", type: "network", optional: true },
  ...segmentFields(),
  { name: vg, label: "Volume group", type: "vg", optional: true },
  { name: "tag", label: "Tags", optional: true, help: "They select it for backup policies and grants." },
  checkbox("ha", "Enable HA"),
  checkbox("start", "Start the guest"),
];

const placed = (value: Value) => ({
  tags: ifSet(value("tag"), words),
  ha: Boolean(value("ha")),
  start: Boolean(value("start")),
});

const cloudInit = (shownIf?: Field["shownIf"]): Field[] => {
  const common = { optional: true, shownIf };
  return [
    { name: "ssh-key", label: "SSH public keys", type: "lines", ...common, help: "For cloud-init, one per line." },
    ...addressFields(shownIf),
    { name: "user-data", label: "User data", type: "lines", ...common, advanced: true, help: "For cloud-init." },
    { name: "network-config", label: "Network configuration", type: "lines", ...common, advanced: true, help: "For cloud-init." },
  ];
};

const seedOf = (value: Value) => ({
  ssh_keys: ifSet(value("ssh-key"), lines),
  ...addressesOf(value),
  user_data: value("user-data") || undefined,
  network_config: value("network-config") || undefined,
});

export const createGuest: Action = {
  verb: "Create guest",
  title: "Create a guest",
  fields: [
    { name: "name", label: "Name" },
    { name: "source", label: "Source", choices: [image, template, iso, pxe], initial: image },
    { name: "os", label: "Operating system", choices: ["Linux", "Windows"], initial: "Linux" },
    { name: "image", label: "Image file", shownIf: from(image), help: "An absolute path on the connected host." },
    {
      name: "template",
      label: "Template",
      type: "volume",
      suits: (volume) => isTemplate(volume) && !volume.replaced,
      shownIf: from(template),
    },
    checkbox("linked", "Linked", { shownIf: from(template), help: "Use the template as a backing image instead of copying it." }),
    { name: "cdrom", label: "ISO file", shownIf: from(iso), help: "An absolute path on the connected host, or a volume." },
    {
      name: "drivers",
      label: "Driver ISO",
      optional: true,
      shownIf: (value) => value("os") === "Windows",
      help: "Such as virtio-win.",
    },
    { name: "cpus", label: "CPUs", optional: true, help: "By default 1, or 2 for Windows." },
    { name: "memory", label: "Memory", optional: true, help: `${sizeHelp} By default 1G, or 4G for Windows.` },
    { name: "size", label: "Disk size", optional: true, help: "By default that of the image, or else 20G, or 64G for Windows." },
    ...cloudInit(from(image, template)),
    ...placement(),
    ...roomFields("By default, Linux gets some for CPUs unless it is small."),
    ...limitFields(),
    checkbox("uefi", "UEFI", { advanced: true }),
    checkbox("tpm", "TPM", { advanced: true }),
  ],
  request: (value) => ({
    kind: "guest.create",
    args: {
      name: value("name"),
      image: value("image") || value("template") || undefined,
      linked: Boolean(value("linked")),
      cdrom: value("cdrom") || undefined,
      drivers: value("drivers") || undefined,
      vg: value("vg") || undefined,
      pxe: from(pxe)(value),
      os: value("os").toLowerCase(),
      cpus: ifSet(value("cpus"), (text) => parseInteger(text, 1)),
      memory: ifSet(value("memory"), parseSize),
      max_cpus: ifSet(value("max-cpus"), (text) => parseInteger(text, 1)),
      max_memory: ifSet(value("max-memory"), parseSize),
      ...editedLimits(limitFields(), value),
      size: ifSet(value("size"), parseSize),
      networks: lines(networkOf(value)),
      uefi: Boolean(value("uefi")),
      tpm: Boolean(value("tpm")),
      ...seedOf(value),
      ...placed(value),
    },
  }),
  destination: (value) => href("guests", value("name")),
};

export const importGuest: Action = {
  verb: "Import guest",
  title: "Import a guest from another hypervisor",
  fields: [
    {
      name: "source",
      label: "File",
      help: "The absolute path of an .ova, .ovf, .vmx, Proxmox .conf or libvirt .xml file on the connected host.",
    },
    { name: "name", label: "Name", optional: true, help: "By default, the name in the file." },
    ...placement(),
    checkbox("start-now", "Start before the copy", {
      help: "It runs at once, while its disks are copied. The source is only read.",
    }),
    checkbox("convert", "Install virtio drivers", { help: "Needs virt-v2v on the connected host." }),
    checkbox("keep-uuid", "Keep the BIOS UUID", { advanced: true }),
    { name: "storage", label: "Proxmox storages", type: "lines", optional: true, advanced: true, help: "One NAME=DIR per line." },
    { name: "map", label: "Network mapping", type: "lines", optional: true, advanced: true, help: "One OLD=NEW per line." },
  ],
  request: (value) => ({
    kind: "guest.import",
    args: {
      source: value("source"),
      name: value("name") || undefined,
      networks: [...lines(value("map")), ...lines(networkOf(value))],
      vg: value("vg") || undefined,
      keep_uuid: Boolean(value("keep-uuid")),
      storages: lines(value("storage")),
      start_now: ifSet(value("start-now"), Boolean),
      convert: Boolean(value("convert")),
      ...placed(value),
    },
  }),
};

export const clone = ({ name: guest }: Guest): Action => ({
  verb: "Clone",
  title: `Clone ${guest}`,
  fields: [
    { name: "name", label: "Name" },
    checkbox("linked", "Linked", { help: "Use its templates as backing images instead of copying them." }),
    ...cloudInit(),
    ...placement("to-vg"),
  ],
  request: (value) => ({
    kind: "guest.clone",
    args: {
      guest,
      name: value("name"),
      to_vg: value("to-vg") || undefined,
      linked: Boolean(value("linked")),
      networks: ifSet(networkOf(value), lines),
      ...seedOf(value),
      ...placed(value),
    },
  }),
  destination: (value) => href("guests", value("name")),
});
