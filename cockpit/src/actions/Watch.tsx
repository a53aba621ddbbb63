import { Alert, Button } from "@patternfly/react-core";
import { useQueryClient } from "@tanstack/react-query";
import { useEffect, type ReactNode } from "react";
import { useCommand, useEveryCommand } from "../api/session.ts";
import { href } from "../route.ts";
import { CommandProgress, resultOf } from "../widgets/CommandProgress.tsx";
import { Loaded } from "../widgets/Loaded.tsx";
import { Refusal, Step } from "./Step.tsx";
import type { Submission } from "./submission.ts";

const alerts = {
  "in progress": { variant: "info", title: "The command continues if you close this dialog" },
  succeeded: { variant: "success", title: "The command succeeded" },
  failed: { variant: "danger", title: "The command failed" },
  cancelled: { variant: "warning", title: "The command was cancelled" },
  unknown: { variant: "warning", title: "The result is not known yet" },
  unresolved: { variant: "danger", title: "The result cannot be determined" },
} as const;

/** Follows one of `count` commands by itself, so that its progress does not render the others. */
function Followed({ id, count, guest }: { id: number; count: number; guest?: string }) {
  return (
    <Loaded query={useCommand(id, count)} what="the command">
      {(command) => {
        const { variant, title } = alerts[resultOf(command)];
        return (
          <Alert isInline isLiveRegion component="h2" variant={variant} title={guest ? `${guest}: ${title}` : title}>
            <CommandProgress command={command} />
          </Alert>
        );
      }}
    </Loaded>
  );
}

interface Props {
  submitted: Submission[];
  /** The action needs more than the success of these commands. */
  isPartial?: boolean;
  children?: ReactNode;
  close: () => void;
  /** Replaces `close` once all commands have succeeded. */
  finish: () => void;
}

export function Watch({ submitted, isPartial, children, close, finish }: Props) {
  const accepted = submitted.filter((one) => "id" in one);
  const ids = accepted.map(({ id }) => id);
  const succeeded = useEveryCommand(ids, (command) => resultOf(command) === "succeeded") && !isPartial;
  const haveEnded = useEveryCommand(ids, (command) => resultOf(command) !== "in progress");
  const cache = useQueryClient();
  // The events of this host do not cover what a command has changed on another.
  useEffect(() => {
    if (haveEnded) void cache.invalidateQueries({ queryKey: ["live"] });
  }, [cache, haveEnded]);
  const several = Boolean(isPartial) || submitted.length > 1;
  const buttons = (
    <>
      <Button type="submit" autoFocus>
        {succeeded ? "Done" : "Close"}
      </Button>
      <Button variant="link" component="a" href={href("commands", several ? undefined : accepted[0]?.id)} onClick={close}>
        Show history
      </Button>
    </>
  );
  return (
    <Step submit={succeeded ? finish : close} buttons={buttons}>
      {children}
      {submitted.map((one, i) => "error" in one && <Refusal key={i} title={`${one.guest} was skipped`} error={one.error} />)}
      {accepted.map(({ id, guest }, i) => (
        <Followed key={i} id={id} count={accepted.length} guest={several ? guest : undefined} />
      ))}
    </Step>
  );
}
