// Actions for the grants of Unix groups.
import type { CommandRequest, Grant } from "../api/types.ts";
import { parseInteger } from "../format.ts";
import { ifSet, type Action, type Field, type Value } from "./action.ts";

const roleFields = (grant?: Grant): Field[] => [
  {
    name: "role",
    label: "Role",
    choices: ["console", "operator"],
    initial: grant?.role ?? "console",
    help: "An operator also starts, stops, reboots and pauses the guests, and manages snapshots.",
  },
  {
    name: "max-snapshots",
    label: "Snapshots",
    initial: grant?.role === "operator" ? String(grant.max_snapshots) : undefined,
    optional: true,
    shownIf: (value) => value("role") === "operator",
    help: "How many the group may keep of each guest; by default 3.",
  },
];

const setGrant = (group: string, tag: string, value: Value): CommandRequest => ({
  kind: "access.grant",
  args: {
    group,
    tag,
    role: value("role") as Grant["role"],
    max_snapshots: ifSet(value("max-snapshots"), (text) => parseInteger(text, 0)),
  },
});

export const createGrant = (existing: Grant[]): Action => ({
  verb: "Grant",
  title: "Give a group a role on the guests with a tag",
  fields: [{ name: "group", label: "Unix group" }, { name: "tag", label: "Tag" }, ...roleFields()],
  request(value) {
    const [group, tag] = [value("group"), value("tag")];
    const exists = existing.some((other) => other.group === group && other.tag === tag);
    if (exists) throw new Error(`group ${group} already has a grant for tag ${tag}; edit that`);
    return setGrant(group, tag, value);
  },
});

export const editGrant = (grant: Grant): Action => ({
  verb: "Edit",
  title: `Edit the grant of group ${grant.group} for tag ${grant.tag}`,
  fields: roleFields(grant),
  request: (value) => setGrant(grant.group, grant.tag, value),
});

export const revoke = ({ group, tag }: Grant): Action => ({
  verb: "Revoke",
  title: `Revoke the grant of group ${group} for tag ${tag}`,
  request: () => ({ kind: "access.revoke", args: { group, tag } }),
});
