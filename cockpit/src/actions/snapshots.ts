import type { Action } from "./action";

export const createSnapshot = (guest: string): Action => ({
  verb: "Create snapshot",
  title: `Create a snapshot of ${guest}`,
  fields: [
    { name: "name", label: "Name", optional: true, help: "By default, the time in UTC." },
    { name: "description", label: "Description", optional: true },
  ],
  request: (value) => ({ kind: "snapshot.create", args: { guest, name: value("name"), description: value("description") } }),
});

export const revert = (guest: string, name: string): Action => ({
  verb: "Revert",
  title: `Revert ${guest} to snapshot ${name}`,
  destroys: { name: guest, warning: "All changes to the guest's disks since its current snapshot are lost." },
  request: () => ({ kind: "snapshot.revert", args: { guest, name } }),
});

export const deleteSnapshot = (guest: string, name: string): Action => ({
  verb: "Delete",
  title: `Delete snapshot ${name} of ${guest}`,
  destroys: { name, warning: "The guest can no longer be reverted to this snapshot." },
  request: () => ({ kind: "snapshot.delete", args: { guest, name } }),
});
