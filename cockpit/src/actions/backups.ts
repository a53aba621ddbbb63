import type { FoundBackup } from "../api/backups.ts";
import type { CommandRequest, Policy } from "../api/types.ts";
import { formatPeriod, formatTime, parseInteger, parsePeriod } from "../format.ts";
import { href } from "../route.ts";
import { checkbox, edits, ifSet, lines, periodHelp, subject, words, type Action, type Field, type Value } from "./action.ts";
import { addressesOf, addressFields } from "./addresses.ts";

const compressHelp = "Encrypted disks are not compressed.";

export const backUp = (...guests: { name: string }[]): Action => ({
  verb: "Back up",
  title: `Back up ${subject(guests)}`,
  fields: [
    {
      name: "dir",
      label: "Directory",
      type: "directory",
      optional: true,
      help: "An absolute path on the guest's host. By default, that of its policy or its earlier backups.",
    },
    checkbox("full", "Full backup", { help: "Even if an incremental one is possible." }),
    checkbox("compress", "Compress", { help: compressHelp }),
  ],
  request: (value) =>
    guests.map(({ name }) => ({
      kind: "backup.create",
      args: {
        guest: name,
        dir: value("dir") || undefined,
        full: Boolean(value("full")),
        compress: ifSet(value("compress"), Boolean),
      },
    })),
});

export const backUpAsOperator = (...guests: { name: string }[]): Action => ({
  verb: "Back up",
  title: `Back up ${subject(guests)}`,
  explanation: "A guest's policy decides the directory, and how many backups you can take between two of its own.",
  delegable: { kind: "backup.create", guests },
  request: () => guests.map(({ name }) => ({ kind: "backup.create", args: { guest: name } })),
});

/** `current` is the name of the guest, unless no host that is up defines it. */
const select = (backup: FoundBackup, current?: string) => ({
  guest: current ?? backup.guest,
  dir: backup.dir,
  backup: backup.id,
});

export const restoreBackup = (backup: FoundBackup, current?: string): Action => ({
  verb: "Restore",
  title: `Restore ${current ?? backup.guest} as of ${backup.created ? formatTime(backup.created) : backup.id}`,
  fields: [
    {
      name: "name",
      label: "New name",
      optional: true,
      help: "Creates a separate guest. Leave it empty to restore the original.",
    },
    { name: "to-vg", label: "Volume group", type: "vg", optional: true },
    {
      name: "network",
      label: "Network",
      optional: true,
      help: "Replaces the networks in the backup; none disconnects the guest.",
    },
    ...addressFields((value) => Boolean(value("name"))),
    checkbox("start", "Start from the backup", { help: "The guest runs at once, while its data is copied to the SAN." }),
    ...(current
      ? []
      : [
          checkbox("keep-disks", "Keep its surviving disks", {
            help: "Defines the guest on the volumes that it has left, which may be newer than the backup.",
          }),
        ]),
  ],
  destroys: current
    ? {
        name: current,
        warning: "The guest's definition and disks are replaced. Its present volumes are kept until you delete them.",
        unless: (value) => ![current, ""].includes(value("name")),
      }
    : undefined,
  request: (value) => ({
    kind: "backup.restore",
    executor: backup.reader,
    args: {
      ...select(backup, current),
      name: value("name") || undefined,
      to_vg: value("to-vg") || undefined,
      network: value("network") || undefined,
      ...addressesOf(value),
      start: Boolean(value("start")),
      keep_disks: Boolean(value("keep-disks")) || undefined,
    },
  }),
  destination: (value) => href("guests", value("name") || (current ?? backup.guest)),
});

export const undoRestore = (guest: string): Action => ({
  verb: "Undo restore",
  title: `Undo the last restore of ${guest}`,
  destroys: { name: guest, warning: "The guest gets its earlier definition and disks again. The restored volumes are kept." },
  request: () => ({ kind: "backup.undo", args: { guest } }),
});

export const verify = (backup: FoundBackup, current?: string): Action => ({
  verb: "Verify",
  title: `Verify the checksums of backup ${backup.id}`,
  request: () => ({ kind: "backup.verify", executor: backup.reader, args: select(backup, current) }),
});

export const testBackup = (backup: FoundBackup, current?: string): Action => ({
  verb: "Test",
  title: `Test that backup ${backup.id} boots`,
  explanation: "It runs as a temporary guest without a network. Only a screenshot remains.",
  request: () => ({ kind: "backup.test", executor: backup.reader, args: select(backup, current) }),
});

export const testCopy = (guest: string, remote: string): Action => ({
  verb: "Test",
  title: `Test that the off-site copy of ${guest} boots`,
  explanation: `Its latest backup is downloaded from ${remote} to temporary volumes, and runs without a network.`,
  request: () => ({ kind: "backup.test", args: { guest, remote } }),
});

/** Names the guest by its UUID, because another one may have its name by now. `found` are its backups. */
export function deleteAllBackups(
  { name, uuid }: { name: string; uuid: string },
  found: FoundBackup[],
  remotes: string[],
): Action {
  const places = new Map<string, { executor?: string; dir?: string; remote?: string }>([
    ...found.map(({ dir, reader }) => [`${dir} on ${reader}`, { executor: reader, dir }] as const),
    ...remotes.map((remote) => [`${remote} (off-site)`, { remote }] as const),
  ]);
  const choices = [...places.keys()];
  return {
    verb: "Delete all backups",
    title: `Delete all backups of ${name} in one location`,
    fields: [{ name: "location", label: "Location", choices, initial: choices[0] }],
    destroys: { name, warning: "The guest can no longer be restored from there." },
    request(value) {
      const { executor, ...place } = places.get(value("location")) ?? {};
      return { kind: "backup.delete", executor, args: { guest: uuid, all: true, ...place } };
    },
  };
}

export const deleteBackup = (backup: FoundBackup, current?: string): Action => ({
  verb: "Delete backup",
  title: `Delete backup ${backup.id}`,
  fields: [checkbox("dependents", "Also delete the increments that are based on it")],
  destroys: { name: current ?? backup.guest, warning: "The guest can no longer be restored to that time." },
  request: (value) => ({
    kind: "backup.delete",
    executor: backup.reader,
    args: { ...select(backup, current), dependents: Boolean(value("dependents")) },
  }),
});

export const periods = ["last", "daily", "weekly", "monthly", "yearly"] as const;

export const formatKeep = (count?: number) => (count === -1 ? "unlimited" : count ? String(count) : "");
const parseKeep = (text: string) => (text === "unlimited" ? -1 : parseInteger(text || "0", 0));

function policyFields(policy: Partial<Policy>): Field[] {
  const keep = periods.map((period): Field => ({
    name: `keep-${period}`,
    label: `Keep ${period}`,
    optional: true,
    initial: formatKeep(policy[`keep_${period}`]),
    help: period === "yearly" ? "Each is a number, or unlimited. If all are empty, every backup is kept." : undefined,
  }));
  // Beside a "*", a tag that the user enters would select nothing.
  const coversAll = policy.guests?.join() === "*" && !policy.tags?.length;
  return [
    { name: "dir", label: "Directory", type: "directory", initial: policy.dir, help: "An absolute path that all hosts share." },
    {
      name: "guests",
      label: "Guests",
      type: "lines",
      initial: coversAll ? "" : policy.guests?.join("\n"),
      optional: true,
      help: "One name or pattern per line. Without guests and tags, the policy covers all guests.",
    },
    { name: "tags", label: "Tags", initial: policy.tags?.join(", "), optional: true },
    checkbox("all-tags", "Require all tags", {
      initial: policy.all_tags || (policy.tags?.length ?? 0) < 2 ? "on" : "",
      shownIf: (value) => words(value("tags")).length > 1,
      help: "Otherwise, any one of them selects a guest.",
    }),
    { name: "except", label: "Except", type: "lines", initial: policy.except?.join("\n"), optional: true },
    { name: "schedule", label: "Schedule", initial: policy.schedule, help: "Such as daily, 02:00, Sat 22:00 or never." },
    ...keep,
    {
      name: "keep-deleted",
      label: "Keep for deleted guests",
      initial: policy.keep_deleted ? formatPeriod(policy.keep_deleted) : "",
      optional: true,
      help: `${periodHelp} By default their backups stay.`,
    },
    checkbox("compress", "Compress", { initial: policy.compress ? "on" : "", help: compressHelp }),
    { name: "verify", label: "Verification", initial: policy.verify, advanced: true, help: "A schedule as well." },
    { name: "test", label: "Boot test", initial: policy.test ?? "never", advanced: true, help: "Likewise." },
    {
      name: "test-remote",
      label: "Off-site boot test",
      initial: policy.test_remote ?? "never",
      shownIf: () => Boolean(policy.copy_to),
      advanced: true,
      help: "Likewise.",
    },
    {
      name: "operator-backups",
      label: "Backups by operators",
      initial: policy.operator_backups?.toString(),
      optional: true,
      advanced: true,
      help: "How many they can take of a guest between two scheduled ones. By default none.",
    },
    { name: "bandwidth", label: "Bandwidth in MiB/s", initial: policy.bandwidth?.toString(), optional: true, advanced: true },
    { name: "time-zone", label: "Time zone", initial: policy.time_zone, optional: true, advanced: true },
  ];
}

/** Guests and tags together replace the selection of a policy. */
function selectionOf(value: Value) {
  const guests = lines(value("guests"));
  const tags = words(value("tags"));
  if (tags.length > 0) return { guests, tags, all_tags: tags.length > 1 ? Boolean(value("all-tags")) : undefined };
  return { guests: guests.length > 0 ? guests : ["*"] };
}

/** `read` returns undefined for the fields that are not to be sent. */
const setPolicy = (name: string, value: Value, read: ReturnType<typeof edits>): CommandRequest => ({
  kind: "backup.policy-set",
  args: {
    name,
    dir: read("dir", String),
    ...(["guests", "tags", "all-tags"].some((field) => read(field, () => true)) && selectionOf(value)),
    except: read("except", lines),
    schedule: read("schedule", String),
    verify: read("verify", String),
    test: read("test", String),
    test_remote: read("test-remote", (text) => text || undefined),
    keep_deleted: read("keep-deleted", (text) => ifSet(text, parsePeriod) ?? 0),
    operator_backups: read("operator-backups", (text) => parseInteger(text || "0", 0)),
    compress: read("compress", Boolean),
    bandwidth: read("bandwidth", (text) => parseInteger(text || "0", 0)),
    time_zone: read("time-zone", (text) => text || undefined),
    ...Object.fromEntries(periods.map((period) => [`keep_${period}`, read(`keep-${period}`, parseKeep)])),
  },
});

/** Release 0.6.0 refuses these settings, so a new policy has them only if the user enters them. */
const recent = ["keep-deleted", "operator-backups"];

const exists = (policy: string) => new Error(`${policy} already exists; edit it, or choose another name`);

export const createPolicy = (existing: Policy[], guests?: string[]): Action => ({
  verb: guests ? "Create policy for them" : "Create policy",
  title: "Create a backup policy",
  fields: [
    { name: "name", label: "Name" },
    ...policyFields({ guests, schedule: "02:00", verify: "monthly", keep_daily: 7, keep_weekly: 4, compress: true }),
  ],
  request(value) {
    const name = value("name");
    if (existing.some((other) => other.name === name)) throw exists(`policy ${name}`);
    return setPolicy(name, value, (field, parse) => (recent.includes(field) ? ifSet(value(field), parse) : parse(value(field))));
  },
  // The same command edits a policy. Only one that exists has an ID, and the confirmation is bound to that.
  check({ changes }) {
    const edit = changes?.find(({ id }) => id);
    if (edit) throw exists(edit.object);
  },
});

export function editPolicy(policy: Policy): Action {
  const fields = policyFields(policy);
  return {
    verb: "Edit",
    title: `Edit backup policy ${policy.name}`,
    fields,
    request: (value) => setPolicy(policy.name, value, edits(fields, value)),
  };
}

export const runPolicy = ({ name }: Pick<Policy, "name">): Action => ({
  verb: "Run now",
  title: `Run backup policy ${name} now`,
  explanation: "The hosts back up its guests in the background, and prune as after a scheduled run.",
  request: () => ({ kind: "backup.policy-run", args: { name } }),
});

export const deletePolicy = ({ name }: Policy): Action => ({
  verb: "Delete",
  title: `Delete backup policy ${name}`,
  destroys: { name, warning: "It creates no more backups. The existing ones are kept." },
  request: () => ({ kind: "backup.policy-delete", args: { name } }),
});
