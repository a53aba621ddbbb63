import { ActionButton } from "../actions/ActionButton.tsx";
import { actionOf } from "../actions/remedies.ts";
import type { Remedy } from "../api/types.ts";

/** A message of the daemon, as it is. A button follows for each of its remedies that the page can carry out. */
export function Message({ text, remedies = [] }: { text?: string; remedies?: Remedy[] }) {
  return (
    <span className="message">
      {text}
      <Remedies of={remedies} />
    </span>
  );
}

export function Remedies({ of = [] }: { of?: Remedy[] }) {
  return of.map((remedy) => {
    const action = actionOf(remedy);
    return action && <ActionButton key={remedy.line} inline action={action} label={action.title} className="remedy" />;
  });
}
