import type { Schemas } from "../api/types.ts";
import { parsePeriod } from "../format.ts";
import { checkbox, ifSet, periodHelp, subject, type Action } from "./action.ts";

/** Several snapshots need a name, by which their guests can be reverted together. */
export const createSnapshot = (...guests: { name: string }[]): Action => ({
  verb: "Create snapshot",
  title: `Create a snapshot of ${subject(guests)}`,
  fields: [
    { name: "name", label: "Name", ...(guests.length === 1 && { optional: true, help: "By default, the time in UTC." }) },
    { name: "description", label: "Description", optional: true },
    { name: "expires", label: "Expires after", optional: true, help: `${periodHelp} By default it stays.` },
  ],
  delegable: { kind: "snapshot.create", guests },
  request: (value) =>
    guests.map(({ name: guest }) => ({
      kind: "snapshot.create",
      args: { guest, name: value("name"), description: value("description"), expires_in: ifSet(value("expires"), parsePeriod) },
    })),
});

export const revert = (guest: string, name: string): Action => ({
  verb: "Revert",
  title: `Revert ${guest} to snapshot ${name}`,
  destroys: { name: guest, warning: "All changes to the guest's disks since its current snapshot are lost." },
  delegable: { kind: "snapshot.revert", guests: [{ name: guest }] },
  request: () => ({ kind: "snapshot.revert", args: { guest, name } }),
});

export const revertRunning = (guest: string, name: string): Action => ({
  ...revert(guest, name),
  explanation: "The guest is shut down first, and started again afterwards.",
  delegable: { kind: "snapshot.rollback", guests: [{ name: guest }] },
  request: () => ({ kind: "snapshot.rollback", args: { guest, name, start: true } }),
});

export const revertAll = (guests: { name: string }[]): Action => ({
  verb: "Revert",
  title: `Revert ${subject(guests)} to a snapshot`,
  fields: [
    { name: "name", label: "Snapshot" },
    checkbox("start", "Start afterwards", { help: "A running guest is shut down first." }),
  ],
  destroys: { name: subject(guests), warning: "All changes to their disks since their current snapshots are lost." },
  delegable: { kind: "snapshot.rollback", guests },
  request: (value) =>
    guests.map(({ name: guest }) => ({
      kind: "snapshot.rollback",
      args: { guest, name: value("name"), start: ifSet(value("start"), Boolean) },
    })),
});

/** A delegate may delete only what delegates have created. */
export const deleteSnapshot = (
  guest: string,
  { name, delegated }: Pick<Schemas["GuestSnapshot"], "name" | "delegated">,
): Action => ({
  verb: "Delete",
  title: `Delete snapshot ${name} of ${guest}`,
  destroys: { name, warning: "The guest can no longer be reverted to this snapshot." },
  delegable: delegated ? { kind: "snapshot.delete", guests: [{ name: guest }] } : undefined,
  request: () => ({ kind: "snapshot.delete", args: { guest, name } }),
});

export const pruneSnapshots = (...guests: { name: string }[]): Action => ({
  verb: "Delete old snapshots",
  title: `Delete the old snapshots of ${subject(guests)}`,
  fields: [{ name: "older-than", label: "Older than", help: periodHelp }],
  destroys: { name: subject(guests), warning: "A guest can no longer be reverted to those snapshots." },
  request: (value) =>
    guests.map(({ name: guest }) => ({ kind: "snapshot.prune", args: { guest, older_than: parsePeriod(value("older-than")) } })),
});
