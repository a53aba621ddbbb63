// Actions for existing guests.
import { isOff, type CommandRequest, type Guest } from "../api/types.ts";
import { parseInteger } from "../format.ts";
import { href } from "../route.ts";
import { checkbox, edits, ifSet, subject, type Action, type Field } from "./action.ts";

/** A remedy knows only the name of a guest. */
type Named = Pick<Guest, "name" | "ha">;

const byPriority = (a: Named, b: Named) => (b.ha?.priority ?? 0) - (a.ha?.priority ?? 0);

export const start = (...guests: Named[]): Action => ({
  verb: "Start",
  title: `Start ${subject(guests)}`,
  delegable: { kind: "guest.start", guests },
  fields: [
    { name: "on", label: "Host", type: "host", optional: true },
    checkbox("discard-saved", "Discard saved memory", { advanced: true, help: "A saved guest boots instead of resuming." }),
  ],
  destroys: {
    name: subject(guests),
    warning: "A saved guest loses all data that it has not written to its disks.",
    unless: (value) => !value("discard-saved"),
  },
  request: (value) =>
    [...guests].sort(byPriority).map(({ name }) => ({
      kind: "guest.start",
      args: { guest: name, on: value("on") || undefined, discard_saved: ifSet(value("discard-saved"), Boolean) },
    })),
});

export const shutDown = (...guests: Named[]): Action => ({
  verb: "Shut down",
  title: `Shut down ${subject(guests)}`,
  delegable: { kind: "guest.stop", guests },
  request: () => guests.map(({ name }) => ({ kind: "guest.stop", args: { guest: name } })),
});

const rolling = checkbox("rolling", "One after the other", {
  initial: "on",
  help: "Each waits until the agent of the previous guest answers. A failure stops the rest.",
});

export const reboot = (...guests: Named[]): Action => ({
  verb: "Reboot",
  title: `Reboot ${subject(guests)}`,
  explanation: "A guest shuts down, and starts again with its pending changes.",
  fields: guests.length > 1 ? [rolling] : undefined,
  rolling: (value) => Boolean(value("rolling")),
  delegable: { kind: "guest.reboot", guests },
  request: () => guests.map(({ name }) => ({ kind: "guest.reboot", args: { guest: name } })),
});

export const pause = ({ name: guest }: Guest): Action => ({
  verb: "Pause",
  title: `Pause ${guest}`,
  explanation: "Its CPUs halt until you resume it. It keeps its memory.",
  delegable: { kind: "guest.pause", guests: [{ name: guest }] },
  request: () => ({ kind: "guest.pause", args: { guest } }),
});

export const resume = (...guests: Named[]): Action => ({
  verb: "Resume",
  title: `Resume ${subject(guests)}`,
  delegable: { kind: "guest.resume", guests },
  request: () => guests.map(({ name }) => ({ kind: "guest.resume", args: { guest: name } })),
});

export const powerOff = ({ name: guest }: Named): Action => ({
  verb: "Power off",
  title: `Power off ${guest}`,
  delegable: { kind: "guest.stop", guests: [{ name: guest }] },
  destroys: { name: guest, warning: "The guest loses all data that it has not written to its disks." },
  request: () => ({ kind: "guest.stop", args: { guest, force: true } }),
});

/** Returns the other selected members of a guest's keep-together group that may follow it to a host. */
function companions(guest: Guest, selected: Guest[], to: string) {
  const group = guest.rules?.together;
  const mates = selected.filter(({ uuid, rules }) => group && uuid !== guest.uuid && rules?.together === group);
  const names = mates.filter(({ rules }) => rules?.hosts?.includes(to) ?? true).map(({ name }) => name);
  return names.length > 0 ? names : undefined;
}

/** Only a live migration can choose its destination. */
const migrateAnywhere = ({ name: guest }: Guest): CommandRequest => ({
  kind: "guest.migrate",
  args: { guest, persistent: true, undefine_source: true },
});

export const migrate = (...guests: Guest[]): Action => ({
  verb: "Migrate",
  title: `Migrate ${subject(guests)}`,
  fields: [
    {
      name: "to-host",
      label: "Destination",
      type: "host",
      optional: !guests.some(isOff),
      except: guests.every(({ host }) => host === guests[0]?.host) ? guests[0]?.host : undefined,
      help: "The definition moves with the guest.",
    },
  ],
  request(value) {
    const to = value("to-host");
    if (!to) return guests.map(migrateAnywhere);
    return guests
      .filter(({ host }) => host !== to)
      .map((guest) => ({ kind: "guest.move", args: { guest: guest.name, to_host: to, with: companions(guest, guests, to) } }));
  },
});

/** Unlike migrate, it leaves the definition where it is, as `virtlvm guest migrate` does. */
export const migrateLive = (guest: string): Action => ({
  verb: "Migrate",
  title: `Migrate ${guest}`,
  fields: [{ name: "to", label: "Destination", type: "host", optional: true }],
  request: (value) => ({ kind: "guest.migrate", args: { guest, to: value("to") || undefined } }),
});

export const register = ({ name: guest }: Named): Action => ({
  verb: "Register",
  title: `Register ${guest}, so that any host can start it`,
  request: () => ({ kind: "guest.register", args: { guest } }),
});

export function enableHA({ name: guest, ha, rules }: Guest): Action {
  const fields: Field[] = [
    { name: "priority", label: "Priority", initial: String(ha?.priority ?? 0), help: "Higher priorities restart first." },
    {
      name: "apart",
      label: "Keep-apart group",
      initial: rules?.apart,
      optional: true,
      help: "Its members run on different hosts.",
    },
  ];
  return {
    verb: ha ? "Edit HA" : "Enable HA",
    title: `Restart ${guest} automatically if its host fails`,
    fields,
    request(value) {
      const edited = edits(fields, value);
      return { kind: "ha.enable", args: { guest, priority: edited("priority", parseInteger), apart: edited("apart", String) } };
    },
  };
}

/** Unlike enableHA, it keeps what each guest has for a field that is left empty. */
export const enableHAOfAll = (guests: Guest[]): Action => ({
  verb: "Enable HA",
  title: `Restart ${subject(guests)} automatically after the failure of a host`,
  fields: [
    { name: "priority", label: "Priority", optional: true, help: "Higher priorities restart first." },
    { name: "apart", label: "Keep-apart group", optional: true, help: "Its members run on different hosts." },
  ],
  request: (value) =>
    guests.map(({ name }) => ({
      kind: "ha.enable",
      args: { guest: name, priority: ifSet(value("priority"), parseInteger), apart: value("apart") || undefined },
    })),
});

export const disableHA = (...guests: Named[]): Action => ({
  verb: "Disable HA",
  title: `Disable the automatic restart of ${subject(guests)}`,
  request: () => guests.map(({ name }) => ({ kind: "ha.disable", args: { guest: name } })),
});

export const rename = ({ name: guest }: Guest): Action => ({
  verb: "Rename",
  title: `Rename ${guest}`,
  fields: [{ name: "name", label: "New name", help: "Its volumes keep their names." }],
  request: (value) => ({ kind: "guest.rename", args: { guest, name: value("name") } }),
  destination: (value) => href("guests", value("name")),
});

export const deleteGuest = ({ name: guest }: Guest): Action => ({
  verb: "Delete",
  title: `Delete ${guest}`,
  fields: [checkbox("keep-volumes", "Keep its volumes")],
  destroys: { name: guest, warning: "The guest, its snapshots and the deleted volumes are lost. Its backups are kept." },
  request: (value) => ({ kind: "guest.delete", args: { guest, keep_volumes: Boolean(value("keep-volumes")) } }),
  destination: () => href("guests"),
});
