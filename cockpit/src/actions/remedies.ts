// The actions for the commands that the daemon advises.
import type { Remedy } from "../api/types.ts";
import type { Action } from "./action.ts";
import { runPolicy, undoRestore } from "./backups.ts";
import { grow, reopen } from "./groups.ts";
import { disableHA, migrateLive, powerOff, reboot, register, resume, shutDown, start } from "./guests.ts";
import { drain, removeHost, restore, syncHost } from "./hosts.ts";
import { deleteSnapshot } from "./snapshots.ts";
import { compact, deleteVolume, prune, toggleTemplate } from "./volumes.ts";

/** Fills in the fields of an action, so that it opens with its plan. */
function preset(action: Action, values: Record<string, string>, title = action.title): Action {
  const value = (field: string) => values[field] ?? "";
  const destroys = action.destroys?.unless?.(value) ? undefined : action.destroys;
  return {
    ...action,
    title,
    fields: undefined,
    destroys: destroys && { ...destroys, unless: undefined },
    request: () => action.request(value),
  };
}

/** Each key is a whole command, in which "*" stands for a name. One with any other option has no action, because it does something else. */
const actions: Record<string, (first: string, second: string) => Action> = {
  "virtlvm backup restore * --undo": undoRestore,
  "virtlvm backup policy run *": (name) => runPolicy({ name }),
  "virtlvm guest start *": (name) => preset(start({ name }), {}),
  "virtlvm guest start * --on *": (name, on) => preset(start({ name }), { on }, `Start ${name} on ${on}`),
  "virtlvm guest start * --discard-saved": (name) =>
    preset(start({ name }), { "discard-saved": "on" }, `Start ${name} without its saved memory`),
  "virtlvm guest stop *": (name) => shutDown({ name }),
  "virtlvm guest stop * --force": (name) => powerOff({ name }),
  "virtlvm guest resume *": (name) => resume({ name }),
  "virtlvm guest reboot *": (name) => reboot({ name }),
  "virtlvm guest register *": (name) => register({ name }),
  "virtlvm guest migrate *": (name) => preset(migrateLive(name), {}),
  "virtlvm guest migrate * HOST": migrateLive,
  "virtlvm guest migrate * --to-host *": (name, to) => preset(migrateLive(name), { to }, `Migrate ${name} to ${to}`),
  "virtlvm ha disable *": (name) => disableHA({ name }),
  "virtlvm host drain *": (host) => preset(drain(host), {}),
  "virtlvm host remove *": (host) => preset(removeHost(host), {}),
  "virtlvm host restore *": restore,
  "virtlvm host sync *": syncHost,
  "virtlvm snapshot delete * *": (guest, name) => deleteSnapshot(guest, { name }),
  "virtlvm vg evacuate * --reopen": reopen,
  "virtlvm vg grow *": grow,
  "virtlvm volume compact *": compact,
  "virtlvm volume delete *": deleteVolume,
  "virtlvm volume prune *": prune,
  "virtlvm volume template *": (name) => toggleTemplate({ name }),
  "virtlvm volume template --undo *": (name) => toggleTemplate({ name, template: true }),
};

/** Returns the arguments for each "*" of a pattern, if the remedy has that form. */
function namesIn({ argv = [], placeholders = [] }: Remedy, pattern: string[]) {
  const isName = (word: string) => !word.startsWith("-") && !placeholders.includes(word);
  const fits = (word: string, i: number) => (pattern[i] === "*" ? isName(word) : pattern[i] === word);
  if (argv.length !== pattern.length || !argv.every(fits)) return undefined;
  return argv.filter((_, i) => pattern[i] === "*");
}

/** Returns the action that does exactly what a remedy says, if the page has one. */
export function actionOf(remedy: Remedy): Action | undefined {
  if (remedy.host) return undefined;
  for (const [pattern, action] of Object.entries(actions)) {
    const [first, second = ""] = namesIn(remedy, pattern.split(" ")) ?? [];
    if (first) return { ...action(first, second), destination: undefined };
  }
  return undefined;
}
