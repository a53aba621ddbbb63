import { SearchInput } from "@patternfly/react-core";
import { useState } from "react";
import { ActionButton, ActionButtons } from "../actions/ActionButton.tsx";
import { createPolicy, deletePolicy, editPolicy, formatKeep, periods, runPolicy, testCopy } from "../actions/backups.ts";
import { latestOf, listOmitted, newestFirst, useLastBackups } from "../api/backups.ts";
import { useClient, useLive } from "../api/session.ts";
import type { Policy, Schemas } from "../api/types.ts";
import { formatPeriod } from "../format.ts";
import { href } from "../route.ts";
import { Age } from "../widgets/Age.tsx";
import { BackupAge } from "../widgets/BackupAge.tsx";
import { Links } from "../widgets/Link.tsx";
import { Listing, Rows } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";
import { BackupProof } from "./BackupProof.tsx";
import { BackupSpace } from "./BackupSpace.tsx";
import { DirectoryProblems } from "./BackupTimeline.tsx";

const retentionOf = (policy: Policy) =>
  periods.flatMap((period) => (policy[`keep_${period}`] ? `${formatKeep(policy[`keep_${period}`])} ${period}` : [])).join(", ") ||
  "all";

function Policies({ policies }: { policies: Policy[] }) {
  return (
    <Rows
      what="policies"
      rows={policies}
      id={(policy) => policy.name}
      columns={{
        Name: (policy) => <strong>{policy.name}</strong>,
        Guests: ({ guests, tags = [], all_tags, except }) =>
          [...guests, ...(all_tags ? [tags.join(" and ")] : tags).filter(Boolean).map((tag) => `tag ${tag}`)]
            .join(", ")
            .replace(/^\*$/, "all") + (except ? ` except ${except.join(", ")}` : ""),
        Schedule: (policy) => `${policy.schedule} (${policy.time_zone})`,
        Keeps: (policy) =>
          retentionOf(policy) + (policy.keep_deleted ? `; ${formatPeriod(policy.keep_deleted)} after a guest's deletion` : ""),
        Directory: (policy) => <span className="message">{policy.dir}</span>,
        "Copy to": (policy) => <span className="message">{policy.copy_to}</span>,
        Actions: (policy) => <ActionButtons inline of={[runPolicy(policy), editPolicy(policy), deletePolicy(policy)]} />,
      }}
    />
  );
}

/** Adds a directory that no host has used lately, such as that of a lost cluster. */
function OtherDirectory({ dir = "" }: { dir?: string }) {
  const [text, setText] = useState(dir);
  if (!useClient().writable) return null;
  return (
    <div>
      <SearchInput
        aria-label="Open another directory"
        placeholder="Open another directory"
        submitSearchButtonLabel="Open"
        value={text}
        onChange={(_, value) => setText(value)}
        onSearch={() => (location.hash = href("backups", undefined, text.trim()))}
      />
    </div>
  );
}

/** The state of an off-site copy, and the age of its latest backup. */
function Copy({ guest, copy }: { guest: string; copy: Schemas["BackupCopyStatus"] }) {
  return (
    <>
      <State state={copy.state} /> {copy.latest && <Age time={copy.latest} />}{" "}
      {copy.latest && <ActionButton inline action={testCopy(guest, copy.remote)} />} <Warning text={copy.problem} />
    </>
  );
}

type Row = Omit<Schemas["BackupStatus"], "state"> & { state: string };

function ByGuest({ status, dir }: { status: Row[]; dir?: string }) {
  const directories = useLive("/v1/backups", dir ? { dir } : undefined);
  const lastBackup = useLastBackups(dir);
  const rows = [...status];
  const listed = new Set(status.map(({ uuid }) => uuid));
  for (const { guest, uuid, guest_deleted: deleted } of newestFirst(current(directories))) {
    if (!uuid || listed.has(uuid)) continue;
    listed.add(uuid);
    rows.push({ guest, uuid, state: deleted ? "guest deleted" : "guest not found" });
  }
  return (
    <>
      <Warning text={directories.error?.message} />
      <DirectoryProblems directories={current(directories)} />
      <Listing
        what="guests"
        rows={rows}
        id={(row) => `${row.uuid} ${row.policy ?? ""}`}
        text={(row) => [row.guest, row.policy, row.state]}
        columns={{
          Guest: (row) => <a href={href("backups", row.uuid, dir)}>{row.guest}</a>,
          Policy: (row) => row.policy,
          State: (row) => (
            <>
              <State state={row.state} /> <Warning text={row.problem} />
              <Warning text={row.omitted && `Its backups lack ${listOmitted(row.omitted)}`} />
            </>
          ),
          "Last backup": (row) => <BackupAge {...lastBackup(row.uuid, row.policy)} />,
          "Off-site copy": ({ guest, copy }) => copy && <Copy guest={guest} copy={copy} />,
          "Next run": (row) => row.next_run && <Age time={row.next_run} />,
          Verified: (row) => {
            const time = latestOf(row.last_verified, lastBackup(row.uuid, row.policy).verified);
            return time && <Age time={time} />;
          },
          Booted: (row) => (row.last_booted ? <Age time={row.last_booted} /> : row.last_tested && "unconfirmed"),
        }}
      />
    </>
  );
}

export function Backups({ dir }: { dir?: string }) {
  const [policies, status] = [useLive("/v1/backup/policies"), useLive("/v1/backup/status")];
  const existing = current(policies);
  const uncovered = current(status)?.flatMap(({ guest, state }) => (state === "no policy" ? guest : [])) ?? [];
  return (
    <>
      <Section title="Policies" actions={existing && <ActionButton action={createPolicy(existing)} />}>
        <Loaded query={policies} what="the policies">
          {(all) => <Policies policies={all} />}
        </Loaded>
      </Section>
      {uncovered.length > 0 && (
        <Section
          title="Guests without a policy"
          actions={existing && <ActionButton action={createPolicy(existing, uncovered)} />}
        >
          <Links view="guests" names={uncovered} limit={50} />
        </Section>
      )}
      <Section title="Backups by guest" actions={<OtherDirectory dir={dir} />}>
        <Loaded query={status} what="the state of the backups">
          {(all) => <ByGuest status={all} dir={dir} />}
        </Loaded>
      </Section>
      <BackupProof />
      <BackupSpace />
    </>
  );
}
