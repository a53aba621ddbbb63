import type { Volume } from "../api/types.ts";
import { formatSize, parseSize } from "../format.ts";
import { href } from "../route.ts";
import { checkbox, ifSet, sizeHelp, type Action, type Field, type Value } from "./action.ts";

const noZero = checkbox("no-zero", "Skip zeroing", {
  help: "Faster for a raw volume, but its guest can then read data of deleted volumes.",
  advanced: true,
});
const thin = checkbox("thin", "Thin", { initial: "on", help: "A qcow2 volume that grows on demand." });

const naming: Field[] = [
  { name: "vg", label: "Volume group", type: "vg" },
  { name: "name", label: "Name" },
];

const volumeName = (value: Value) => `${value("vg")}/${value("name")}`;

export const isMedium = (volume: Volume) => Boolean(volume.tags?.includes("virtlvm.medium"));

export const isTemplate = (volume: Volume) => Boolean(volume.template) && !isMedium(volume);

/** The name under which new guests get a template. After a replacement it differs from that of the volume. */
export const templateNameOf = (volume: Volume) => volume.template_name ?? volume.name;

export const isRecord = (volume: Volume) => Boolean(volume.tags?.some((tag) => tag.startsWith("virtlvm.record=")));

export const createVolume: Action = {
  verb: "Create volume",
  title: "Create a volume",
  fields: [...naming, { name: "size", label: "Size", help: sizeHelp }, thin, { ...noZero, shownIf: (value) => !value("thin") }],
  request: (value) => ({
    kind: "volume.create",
    args: {
      volume: volumeName(value),
      size: parseSize(value("size")),
      thin: Boolean(value("thin")),
      no_zero: Boolean(value("no-zero")),
    },
  }),
};

const imageFile: Field = { name: "source", label: "File", help: "An absolute path on the connected host." };

export const importVolume: Action = {
  verb: "Import image",
  title: "Copy a disk or ISO image to a new volume",
  fields: [imageFile, ...naming, thin, checkbox("template", "Template", { help: "A read-only image for new guests." })],
  request: (value) => ({
    kind: "volume.import",
    args: {
      source: value("source"),
      volume: volumeName(value),
      thin: Boolean(value("thin")),
      template: ifSet(value("template"), Boolean),
    },
  }),
  destination: (value) => href("volumes", volumeName(value)),
};

export const replaceTemplate = (name: string): Action => ({
  verb: "Replace",
  title: `Replace the image of template ${name}`,
  explanation: "New guests get the new image. Existing guests keep theirs.",
  fields: [imageFile, thin],
  request: (value) => ({
    kind: "volume.import",
    args: { source: value("source"), volume: name, thin: Boolean(value("thin")), template: true, replace: true },
  }),
});

export const resize = (volume: string, size?: number): Action => ({
  verb: "Resize",
  title: `Resize ${volume}`,
  fields: [{ name: "size", label: "New size", help: (size ? `At least ${formatSize(size)}. ` : "") + sizeHelp }, noZero],
  request: (value) => ({
    kind: "volume.resize",
    args: { volume, size: parseSize(value("size")), no_zero: Boolean(value("no-zero")) },
  }),
});

export const toggleTemplate = (volume: Pick<Volume, "name" | "template">): Action => ({
  verb: volume.template ? "Unmark template" : "Mark as template",
  title: `Make ${volume.name} ${volume.template ? "an ordinary volume" : "a read-only template for new guests"}`,
  request: () => ({ kind: "volume.template", args: { volume: volume.name, undo: volume.template } }),
});

export const compact = (volume: string): Action => ({
  verb: "Compact",
  title: `Return the unused space of ${volume}`,
  request: () => ({ kind: "volume.compact", args: { volume } }),
});

export const prune = (vg: string): Action => ({
  verb: "Prune",
  title: `Delete the leftovers in ${vg}`,
  destroys: { name: vg, warning: "The old data that moves and restores have left is lost. Unattached disks are kept." },
  request: () => ({ kind: "volume.prune", args: { vg } }),
});

export const deleteVolume = (volume: string): Action => ({
  verb: "Delete",
  title: `Delete ${volume}`,
  destroys: { name: volume, warning: "All data on the volume is lost." },
  request: () => ({ kind: "volume.delete", args: { volume } }),
  destination: () => href("volumes"),
});
