// The fields and texts for the limits of a guest.
import type { Schemas } from "../api/types.ts";
import { parseInteger, parseSize } from "../format.ts";
import { edits, ifSet, type Field, type Value } from "./action.ts";

type Settings = Schemas["GuestSettings"];

/** Returns a number of bytes exactly, as parseSize takes it. */
export function formatLimit(bytes: number): string {
  const power = [4, 3, 2].find((n) => bytes % 1024 ** n === 0) ?? 1;
  return `${bytes / 1024 ** power}${"BKMGT"[power]}`;
}

export const describeDiskLimit = ({ iops, bytes }: Settings["disk_limit"] = {}) =>
  [iops && `${iops} IOPS`, bytes && `${formatLimit(bytes)} per second`].filter(Boolean).join(", ") || undefined;

/** Without settings, they are for a new guest. */
export const limitFields = (now?: Settings): Field[] => [
  {
    name: "iops-limit",
    label: "IOPS limit",
    initial: now?.disk_limit?.iops?.toString(),
    optional: true,
    advanced: !now,
    help: "For all disks together.",
  },
  {
    name: "throughput-limit",
    label: "Throughput limit",
    initial: now?.disk_limit?.bytes ? formatLimit(now.disk_limit.bytes) : undefined,
    optional: true,
    advanced: !now,
    help: "Bytes per second for all disks together, such as 200M.",
  },
  {
    name: "cpu-weight",
    label: "CPU weight",
    initial: now?.cpu_weight?.toString(),
    optional: true,
    advanced: !now,
    help: "Its share of a busy host, from 2 to 10000. Other guests have 100.",
  },
];

/** Returns the arguments for the limitFields that the user has changed. The two disk limits are one setting. */
export function editedLimits(fields: Field[], value: Value) {
  const edited = edits(fields, value);
  const changesDisks = ["iops-limit", "throughput-limit"].some((name) => edited(name, String) !== undefined);
  const limit = () => ({
    iops: ifSet(value("iops-limit"), (text) => parseInteger(text, 1)),
    bytes: ifSet(value("throughput-limit"), parseSize),
  });
  return {
    disk_limit: changesDisks ? limit() : undefined,
    cpu_weight: edited("cpu-weight", (text) => (text ? parseInteger(text, 2) : 0)),
  };
}
