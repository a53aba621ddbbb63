// The daemon words its messages for the CLI.

const flag = /(?<=^|[\s('`])--[a-z][a-z-]*/;

/** A quoted command, a user's text in double quotes, or a flag. */
const token = new RegExp(`(?<!\\w)'[^']*'|"[^"]*"|${flag.source}`, "g");

const isUserText = (part: string) => part.startsWith('"');
const hasFlag = (text: string) => Boolean(text.match(token)?.some((part) => !isUserText(part) && flag.test(part)));

/** Keeps what an advice says before its first flag, if that is complete. */
function shorten(advice: string): string {
  const parts = advice.split(/(?=, (?:or|and|then) |: )/);
  const first = parts.findIndex(hasFlag);
  return first < 0 ? advice : parts.slice(0, first).join("");
}

/** The first clause says what has happened, so it is reworded and never dropped. A command without its flags would be another command. */
const reword = (statement: string) =>
  statement.replace(token, (part) => (part.startsWith("--") ? `“${part.slice(2).replaceAll("-", " ")}”` : part));

/**
 * Replaces the flags in a message with the labels of their fields, and leaves out the advice that needs any other flag.
 * `shortened` reports whether the original says more.
 */
export function withoutFlags(message: string, labels: ReadonlyMap<string, string>): { text: string; shortened: boolean } {
  const labelled = message.replace(token, (part) => {
    const label = part.startsWith("--") && labels.get(part.slice(2));
    return label ? `“${label}”` : part;
  });
  if (!hasFlag(labelled)) return { text: labelled, shortened: false };
  const [statement = "", ...advice] = labelled.replace(/ \([^()]*\)/g, (aside) => (hasFlag(aside) ? "" : aside)).split("; ");
  return { text: [reword(statement), ...advice.map(shorten)].filter(Boolean).join("; "), shortened: true };
}

/** The journal knows a caller by the user ID, and names only those other than root. */
export const withUserNames = (text: string) =>
  text.replace(
    /\boperator uid (\d+)(?: \(([^(),]+)\))?/g,
    (_, uid: string, name?: string) => name ?? (uid === "0" ? "root" : `user ${uid}`),
  );
