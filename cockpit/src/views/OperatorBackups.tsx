// The backups of a guest for its operator, who cannot read the directories and so lists them with a command.
import { Button } from "@patternfly/react-core";
import { useMutation } from "@tanstack/react-query";
import { ActionButtons } from "../actions/ActionButton.tsx";
import { backUpAsOperator } from "../actions/backups.ts";
import { useAccess } from "../api/access.ts";
import { useClient, useCommand } from "../api/session.ts";
import type { Guest, Schemas } from "../api/types.ts";
import { formatSize, formatTime } from "../format.ts";
import { CommandProgress, resultOf } from "../widgets/CommandProgress.tsx";
import { Rows } from "../widgets/Listing.tsx";
import { Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";

function Listed({ id }: { id: number }) {
  return (
    <Loaded query={useCommand(id, 1)} what="the backups">
      {(command) => {
        if (resultOf(command) !== "succeeded") return <CommandProgress command={command} />;
        return (
          <>
            {command.warnings?.map(({ message }) => (
              <Warning key={message} text={message} />
            ))}
            <Rows
              what="backups"
              rows={[...(command.answer as Schemas["BackupList"]).backups].reverse()}
              columns={{
                Created: (backup) => (backup.created ? formatTime(backup.created) : backup.id),
                Type: (backup) => <State state={backup.problem ? "unusable" : (backup.type ?? "unknown")} />,
                Size: (backup) => formatSize(backup.size),
                "Taken by": (backup) =>
                  backup.policy ? `policy ${backup.policy}` : backup.operator_policy ? "an operator" : "root",
              }}
            />
          </>
        );
      }}
    </Loaded>
  );
}

export function OperatorBackups({ guest }: { guest: Guest }) {
  const client = useClient();
  const mayList = useAccess().guests.some(({ uuid, commands }) => uuid === guest.uuid && commands.includes("backup.list"));
  const list = useMutation({
    mutationFn: () => client.post("/v1/commands", { kind: "backup.list", args: { guest: guest.name, dir: "" } }),
  });
  if (!mayList) return null;
  const actions = (
    <ActionButtons of={[backUpAsOperator(guest)]}>
      <Button variant="secondary" size="sm" isDisabled={list.isPending} onClick={() => list.mutate()}>
        List backups
      </Button>
    </ActionButtons>
  );
  return (
    <Section title={`Backups of ${guest.name}`} actions={actions}>
      <Warning text={list.error?.message} />
      {list.data && <Listed id={list.data.id} />}
    </Section>
  );
}
