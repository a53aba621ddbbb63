// Whether each guest has a recent, tested, encrypted, off-site backup.
import { Alert, Button, Flex, FlexItem, TextInput } from "@patternfly/react-core";
import { useMutation } from "@tanstack/react-query";
import { byGuest } from "../api/backups.ts";
import { useClient } from "../api/session.ts";
import type { Schemas } from "../api/types.ts";
import { formatTime } from "../format.ts";
import { useRemembered } from "../remembered.ts";
import { href } from "../route.ts";
import { Age } from "../widgets/Age.tsx";
import { Listing } from "../widgets/Listing.tsx";
import { Message } from "../widgets/Message.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";
import { Warning } from "../widgets/Warning.tsx";

type Proof = Schemas["BackupProof"];

interface Report {
  time: string;
  require: string;
  status: Schemas["BackupStatus"][];
  unreachable?: string[];
}

/** An absent time means "never" only if all directories and hosts were read. */
function When({ time, proof }: { time?: string; proof?: Proof }) {
  if (time) return <Age time={time} />;
  return !proof || proof.unknown?.length ? <State state="unknown" /> : <span className="subtle">never</span>;
}

const encryptions = { remote: "by the remote", disks: "by its disks", none: "no" };

function Remarks({ proof = {} }: { proof?: Proof }) {
  const damage = [proof, ...(proof.copies ?? [])].flatMap((place) => place.damage ?? []);
  const failure = proof.test?.result === "failed" ? ["its last boot test has failed"] : [];
  return [...(proof.unmet ?? []), ...damage, ...failure, ...(proof.unknown ?? [])].map((text, i) => (
    <Warning key={i} text={text} />
  ));
}

const isMet = ({ proof }: Schemas["BackupStatus"]) => proof !== undefined && !proof.unmet?.length;

function Verdict({ guests, unreachable = [] }: { guests: Schemas["BackupStatus"][]; unreachable?: string[] }) {
  const met = guests.filter(isMet).length;
  const isProved = met === guests.length && unreachable.length === 0;
  const gap = unreachable.length > 0 ? `; guests of ${unreachable.join(", ")} may be missing` : "";
  const title = `${met} of ${guests.length} guests meet the requirement${gap}`;
  return <Alert variant={isProved ? "success" : "warning"} isInline isLiveRegion component="h3" title={title} />;
}

function Result({ time, require, status, unreachable }: Report) {
  const policiesOf = byGuest(status);
  const guests = [...policiesOf.values()].flatMap((entries) => entries.slice(0, 1));
  guests.sort((a, b) => Number(isMet(a)) - Number(isMet(b)));
  function describePolicies({ uuid, proof }: Schemas["BackupStatus"]) {
    const names = policiesOf.get(uuid)?.flatMap(({ policy }) => policy ?? []) ?? [];
    return names.join(", ") || (proof?.left_out_by ? `left out by ${proof.left_out_by.join(", ")}` : "none");
  }
  return (
    <>
      {require && <Verdict guests={guests} unreachable={unreachable} />}
      <p className="subtle">As of {formatTime(time)}.</p>
      <Listing
        what="proofs"
        rows={guests}
        id={(row) => row.uuid}
        text={(row) => [row.guest, describePolicies(row)]}
        columns={{
          Guest: (row) => (
            <a className="nowrap" href={href("backups", row.uuid)}>
              {row.guest}
            </a>
          ),
          Policy: describePolicies,
          Latest: ({ proof }) => <When time={proof?.latest} proof={proof} />,
          Verified: ({ proof }) => <When time={proof?.verified} proof={proof} />,
          Booted: ({ proof }) => <When time={proof?.booted} proof={proof} />,
          "Off-site": ({ proof }) => <When time={proof?.copies?.[0]?.latest} proof={proof} />,
          Encrypted: ({ proof }) => {
            const copy = proof?.copies?.[0];
            return copy && (copy.encryption ? encryptions[copy.encryption] : <State state="unknown" />);
          },
          Remarks: ({ proof }) => <Remarks proof={proof} />,
        }}
      />
    </>
  );
}

/** The hosts read their backup directories for a proof, so it is made only on request. */
export function BackupProof() {
  const client = useClient();
  const [text, setText] = useRemembered("requirement", "");
  const proof = useMutation({
    async mutationFn(require: string): Promise<Report> {
      const status = await client.get("/v1/backup/status", { proof: true, require });
      const { unreachable } = await client.get("/v1/cluster/guests");
      return { time: new Date().toISOString(), require, status, unreachable };
    },
  });
  return (
    <Section title="Proof">
      <form
        onSubmit={(event) => {
          event.preventDefault();
          proof.mutate(text.trim());
        }}
      >
        <Flex>
          <FlexItem grow={{ default: "grow" }}>
            <TextInput
              aria-label="Requirement"
              placeholder="Optional requirement, such as age=26h,verified=7d,booted=30d,offsite=26h,encrypted"
              value={text}
              onChange={(_, value) => setText(value)}
            />
          </FlexItem>
          <Button type="submit" variant="secondary" isLoading={proof.isPending} isDisabled={proof.isPending}>
            Show proof
          </Button>
        </Flex>
      </form>
      {proof.error && (
        <Alert variant="danger" role="alert" isInline component="h3" title={<Message text={proof.error.message} />} />
      )}
      {proof.data && <Result {...proof.data} />}
    </Section>
  );
}
