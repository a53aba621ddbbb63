// Actions that create a guest.
import type { Guest } from "../api/types";
import { parseInteger, parseSize } from "../format";
import { href } from "../route";
import { checkbox, ifSet, lines, sizeHelp, type Action, type Field, type Value } from "./action";

const [image, template, iso] = ["Disk image", "Template", "ISO image"];
const from =
  (...sources: string[]) =>
  (value: Value) =>
    sources.includes(value("source"));

const placement: Field[] = [
  { name: "network", label: "Network", type: "network", optional: true },
  { name: "vg", label: "Volume group", type: "vg", optional: true },
  checkbox("ha", "Enable HA"),
  checkbox("start", "Start the guest"),
];

const placed = (value: Value) => ({ vg: value("vg") || undefined, ha: Boolean(value("ha")), start: Boolean(value("start")) });

const cloudInit = { type: "lines", optional: true, shownIf: from(image, template) } as const;

export const createGuest: Action = {
  verb: "Create guest",
  title: "Create a guest",
  fields: [
    { name: "name", label: "Name" },
    { name: "source", label: "Source", choices: [image, template, iso], initial: image },
    { name: "image", label: "Image file", shownIf: from(image), help: "An absolute path on the connected host." },
    { name: "template", label: "Template", type: "template", shownIf: from(template) },
    checkbox("linked", "Linked", { shownIf: from(template), help: "Use the template as a backing image instead of copying it." }),
    { name: "cdrom", label: "ISO file", shownIf: from(iso), help: "An absolute path on the connected host, or a volume." },
    { name: "cpus", label: "CPUs", initial: "1" },
    { name: "memory", label: "Memory", initial: "1G", help: sizeHelp },
    { name: "size", label: "Disk size", optional: true, help: "By default that of the image, or 20G for an installation." },
    { name: "ssh-key", label: "SSH public keys", ...cloudInit, help: "For cloud-init, one per line." },
    ...placement,
    checkbox("uefi", "UEFI", { advanced: true }),
    checkbox("tpm", "TPM", { advanced: true }),
    { name: "user-data", label: "User data", ...cloudInit, advanced: true, help: "For cloud-init." },
    { name: "network-config", label: "Network configuration", ...cloudInit, advanced: true, help: "For cloud-init." },
  ],
  request: (value) => ({
    kind: "guest.create",
    args: {
      name: value("name"),
      image: value("image") || value("template") || undefined,
      linked: Boolean(value("linked")),
      cdrom: value("cdrom") || undefined,
      cpus: parseInteger(value("cpus"), 1),
      memory: parseSize(value("memory")),
      size: ifSet(value("size"), parseSize),
      networks: lines(value("network")),
      uefi: Boolean(value("uefi")),
      tpm: Boolean(value("tpm")),
      ssh_keys: lines(value("ssh-key")),
      user_data: value("user-data") || undefined,
      network_config: value("network-config") || undefined,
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
      help: "The absolute path of an .ova, .ovf, .vmx or libvirt .xml file on the connected host.",
    },
    { name: "name", label: "Name", optional: true, help: "By default, the name in the file." },
    ...placement,
    checkbox("convert", "Install virtio drivers", { help: "Needs virt-v2v on the connected host." }),
    { name: "map", label: "Network mapping", type: "lines", optional: true, advanced: true, help: "One OLD=NEW per line." },
  ],
  request: (value) => ({
    kind: "guest.import",
    args: {
      source: value("source"),
      name: value("name") || undefined,
      networks: [...lines(value("map")), ...lines(value("network"))],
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
    { name: "to-vg", label: "Volume group", type: "vg", optional: true },
    checkbox("linked", "Linked", { help: "Use its templates as backing images instead of copying them." }),
  ],
  request: (value) => ({
    kind: "guest.clone",
    args: { guest, name: value("name"), to_vg: value("to-vg") || undefined, linked: Boolean(value("linked")) },
  }),
  destination: (value) => href("guests", value("name")),
});
