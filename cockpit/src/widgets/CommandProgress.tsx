import { Alert, Button, Progress, Spinner } from "@patternfly/react-core";
import { useMutation } from "@tanstack/react-query";
import { useMayAct } from "../api/access.ts";
import { useClient } from "../api/session.ts";
import type { Command } from "../api/types.ts";
import { formatDuration, formatSize } from "../format.ts";
import { Message, Remedies } from "./Message.tsx";

/** Summarizes the state. RECONCILED can be a success or a failure. */
export function resultOf(command: Command) {
  if (command.state === "RECONCILE_SKIPPED") return "unresolved";
  if (!["COMPLETED", "FAILED", "RECONCILED"].includes(command.state)) {
    return /^(CREATED|STARTED|PROCESSING|DANGLED)/.test(command.state) ? "in progress" : "unknown";
  }
  if (!command.error && command.state !== "FAILED") return "succeeded";
  return command.cancelled ? "cancelled" : "failed";
}

function Bar({ command: { progress, why } }: { command: Command }) {
  const still = (Date.parse(progress?.at ?? "") - Date.parse(progress?.moved ?? "")) / 1000;
  const text = [
    progress?.phase ?? why ?? "working",
    still >= 30 && !progress?.left && `stalled for ${formatDuration(still)}`,
    progress?.speed && `${formatSize(progress.speed)}/s`,
    progress?.left && `${formatDuration(progress.left)} left`,
  ]
    .filter(Boolean)
    .join(", ");
  if (progress?.total) return <Progress size="sm" title={text} value={(100 * progress.done) / progress.total} />;
  return (
    <span>
      <Spinner size="sm" aria-label="In progress" /> {text}
    </span>
  );
}

function Outcome({ command: { summary, remedies, warnings, error, outcome, why } }: { command: Command }) {
  const lines = error ? [summary?.join("; ") ?? error] : (summary ?? [outcome ?? why]);
  return (
    <>
      {lines.map((line, index) => (
        <div key={index}>
          <Message text={line} />
        </div>
      ))}
      <Remedies of={remedies} />
      {warnings?.map((warning, index) => (
        <Alert
          key={index}
          variant="warning"
          isInline
          isPlain
          title={<Message text={warning.message} remedies={warning.remedies} />}
        />
      ))}
    </>
  );
}

/** The progress of a running command with a button to cancel it, or else its outcome. `host` has its journal. */
export function CommandProgress({ command, host }: { command: Command; host?: string }) {
  const client = useClient();
  const mayAct = useMayAct();
  const cancel = useMutation({ mutationFn: () => client.post("/v1/commands/{id}/cancel", {}, { id: command.id, host }) });
  if (resultOf(command) !== "in progress") return <Outcome command={command} />;
  const cancelling = cancel.isPending || cancel.isSuccess || Boolean(command.cancelled);
  return (
    <div>
      <Bar command={command} />{" "}
      {mayAct && command.side && (
        <Button variant="link" isInline isDanger isDisabled={cancelling} onClick={() => cancel.mutate()}>
          {cancelling ? "Cancelling" : "Cancel command"}
        </Button>
      )}
      {cancel.error && <Alert variant="danger" isInline isPlain title={cancel.error.message} />}
    </div>
  );
}
