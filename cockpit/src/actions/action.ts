// An action describes a dialog: what it asks for, and the commands that it submits.
import type { Client } from "../api/client.ts";
import type { CommandRequest, Schemas, Volume } from "../api/types.ts";

/** Returns the text of a field. It is empty for a cleared checkbox and for a field that is not shown. */
export type Value = (field: string) => string;

export interface Field {
  name: string;
  label: string;
  /** One line of text by default. The types after "lines" offer the objects of the cluster. */
  type?: "checkbox" | "password" | "lines" | "host" | "vg" | "network" | "volume" | "directory";
  /** Fixed choices. */
  choices?: string[];
  initial?: string;
  optional?: boolean;
  help?: string;
  /** A name that is not offered. */
  except?: string;
  /** Selects the volumes that are offered. */
  suits?: (volume: Volume, value: Value) => boolean;
  shownIf?: (value: Value) => boolean;
  /** It is listed under "More options". */
  advanced?: boolean;
}

export interface Action {
  verb: string;
  title: string;
  explanation?: string;
  fields?: Field[];
  /** The name that the user must type, and what is lost. The losses in a plan take the place of the warning. */
  destroys?: { warning: string; name: string; unless?: (value: Value) => boolean };
  /** Several commands are independent of each other. Throws if a value is invalid. */
  request: (value: Value) => CommandRequest | CommandRequest[];
  /** Throws if a plan is not what the action stands for. */
  check?: (plan: Schemas["CommandPlan"]) => void;
  /** Its commands are reboots, each of which waits until the previous guest answers again. */
  rolling?: (value: Value) => boolean;
  /** It is also offered to a delegate who may submit this type for one of these guests. */
  delegable?: { kind: CommandRequest["kind"]; guests: { name: string }[] };
  /** The address to show after a success. */
  destination?: (value: Value) => string;
}

/** An action that is one request instead of commands, and therefore has no plan. */
export interface DirectAction extends Pick<Action, "verb" | "title" | "explanation" | "fields"> {
  /** It deletes something. */
  danger?: boolean;
  /** Returns the outcome on each host. Fails if a value is invalid. */
  send: (client: Client, value: Value) => Promise<{ host: string; problem?: string }[]>;
  outcomes: { success: (hosts: string) => string; failure: (host: string) => string };
}

export type AnyAction = Action | DirectAction;

export const sizeHelp = "A number and a binary unit, such as 512M or 20G.";

export const periodHelp = "A number and a unit, such as 30m, 12h or 7d.";

export const checkbox = (name: string, label: string, more?: Partial<Field>): Field => ({
  name,
  label,
  type: "checkbox",
  ...more,
});

/** Returns undefined for an empty field, so that the command's default applies. */
export const ifSet = <T>(text: string, parse: (text: string) => T) => (text ? parse(text) : undefined);

/**
 * Returns a function that parses a field if the user has changed it. What they have left alone must not be sent, because that
 * would undo a change that somebody else has made since the dialog opened.
 */
export const edits =
  (fields: Field[], value: Value) =>
  <T>(name: string, parse: (text: string) => T) =>
    value(name) === reader(fields, {})(name) ? undefined : parse(value(name));

export const words = (text: string) => text.split(/[\s,]+/).filter(Boolean);
export const lines = (text: string) =>
  text
    .split("\n")
    .map((line) => line.trim())
    .filter(Boolean);

/** Names one object, or counts several. */
export const subject = (guests: { name: string }[]) =>
  guests.length === 1 ? (guests[0]?.name ?? "") : `${guests.length} guests`;

/** Reads what the user has entered. */
export function reader(fields: Field[], entered: Record<string, string>): Value {
  const value: Value = (name) => {
    const field = fields.find((other) => other.name === name);
    if (!field || field.shownIf?.(value) === false) return "";
    const text = entered[name] ?? field.initial ?? "";
    return field.type === "password" || (field.type === "lines" && text.trim()) ? text : text.trim();
  };
  return value;
}
