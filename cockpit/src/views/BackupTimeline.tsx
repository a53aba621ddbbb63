import { Button } from "@patternfly/react-core";
import { useState } from "react";
import { ActionButtons } from "../actions/ActionButton.tsx";
import { backUp, deleteAllBackups, deleteBackup, restoreBackup, testBackup, undoRestore, verify } from "../actions/backups.ts";
import { listOmitted, newestFirst, type FoundBackup } from "../api/backups.ts";
import { useClient, useLive } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { formatAge, formatSize, formatTime } from "../format.ts";
import { Age } from "../widgets/Age.tsx";
import { current as dataOf, Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";
import { BackupFiles } from "./BackupFiles.tsx";

export function DirectoryProblems({ directories = [] }: { directories?: Schemas["BackupDirectory"][] }) {
  return directories.map(({ host, dir, problem }, i) => (
    <Warning key={i} text={problem && `Cannot read ${dir ?? "the backup directories"} on ${host}: ${problem}`} />
  ));
}

function Entry({ backup, current, browse }: { backup: FoundBackup; current?: string; browse: () => void }) {
  const { created, type, size, retired_size: retired, policy, dir, reader, omitted, verified, test, problem } = backup;
  const manner = backup.operator_policy ? "by an operator" : "manual";
  const origin = policy ? `policy ${policy} in ${dir}` : `${manner} in ${dir} on ${reader}`;
  return (
    <li className={type}>
      <ActionButtons
        inline
        of={[...(problem ? [] : [restoreBackup, testBackup]), verify, deleteBackup].map((action) => action(backup, current))}
      >
        <strong>{created ? formatTime(created) : backup.id}</strong>
        {created && <Age time={created} />}
        <State state={problem ? "unusable" : (type ?? "unknown")} />

        <Button variant="link" isInline onClick={browse}>
          Files
        </Button>
      </ActionButtons>
      <div className="subtle">
        {formatSize(size)}
        {retired ? ` on top of ${formatSize(retired)} from pruned backups` : ""}, {origin}
        {omitted && `, without ${listOmitted(omitted)}`}
        {verified && `, verified ${formatAge(verified)}`}
        {test?.result === "booted" && ", has booted"}
        {backup.expires && `, expires ${formatAge(backup.expires)}`}
      </div>
      {test?.result === "failed" && <Warning text="It did not boot in its test." />}
      <Warning text={problem} />
    </li>
  );
}

interface Props {
  uuid: string;
  /** The name of the guest, unless it has been deleted. */
  current?: string;
  /** A further directory to search. */
  dir?: string;
}

export function BackupTimeline({ uuid, current, dir }: Props) {
  const query = useLive("/v1/backups", { uuid, dir });
  const backups = newestFirst(query.data);
  const { writable } = useClient();
  const [browsed, setBrowsed] = useState<FoundBackup>();
  const name = current ?? backups[0]?.guest ?? uuid;
  const remotes = dataOf(useLive("/v1/backup/policies"))?.flatMap((policy) => policy.copy_to ?? []) ?? [];
  const actions = [
    ...(current ? [backUp({ name: current }), undoRestore(current)] : []),
    backups.length + remotes.length > 0 && deleteAllBackups({ name, uuid }, backups, remotes),
  ];
  const deleted = backups[0]?.guest_deleted;
  return (
    <Section title={`Backups of ${name}`} actions={<ActionButtons of={actions} />}>
      {deleted && <p>The guest was deleted on {formatTime(deleted)}.</p>}
      {writable ? (
        <Loaded query={query} what="the backups">
          {(directories) => (
            <>
              <DirectoryProblems directories={directories} />
              {backups.length === 0 ? (
                <p className="subtle">No backups found</p>
              ) : (
                <ol className="backups">
                  {backups.map((backup) => (
                    <Entry key={backup.dir + backup.id} backup={backup} current={current} browse={() => setBrowsed(backup)} />
                  ))}
                </ol>
              )}
            </>
          )}
        </Loaded>
      ) : (
        <p className="subtle">Reading the backup directories needs administrative access.</p>
      )}
      {browsed && <BackupFiles backup={browsed} close={() => setBrowsed(undefined)} />}
    </Section>
  );
}

/** The backups of a guest that need not exist. */
export function BackupsOf({ uuid, dir }: Props) {
  return (
    <Loaded query={useLive("/v1/cluster/guests", { guest: uuid })} what="the guests">
      {({ guests }) => <BackupTimeline uuid={uuid} dir={dir} current={guests.find((guest) => guest.uuid === uuid)?.name} />}
    </Loaded>
  );
}
