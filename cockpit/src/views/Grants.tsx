import { ActionButton, ActionButtons } from "../actions/ActionButton.tsx";
import { createGrant, editGrant, revoke } from "../actions/grants.ts";
import { useAccess } from "../api/access.ts";
import { useClient, useLive } from "../api/session.ts";
import type { Grant } from "../api/types.ts";
import { Links } from "../widgets/Link.tsx";
import { Rows } from "../widgets/Listing.tsx";
import { current, Loaded } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";

function Tagged({ tag }: { tag: string }) {
  const cluster = current(useLive("/v1/cluster/guests"));
  if (!cluster) return <State state="unknown" />;
  const names = cluster.guests.filter(({ tags }) => tags?.includes(tag)).map(({ name }) => name);
  return names.length > 0 ? <Links view="guests" names={names} /> : <span className="subtle">none</span>;
}

function AllGrants() {
  const query = useLive("/v1/access/grants");
  const existing = current(query);
  const isRoot = useAccess().level === "root";
  return (
    <Section title="Grants" actions={isRoot && existing && <ActionButton action={createGrant(existing)} />}>
      <Loaded query={query} what="the grants">
        {(grants) => (
          <Rows
            what="grants"
            rows={grants}
            id={({ group, tag }) => `${group}:${tag}`}
            columns={{
              Group: ({ group }) => <strong className="message">{group}</strong>,
              Tag: ({ tag }) => <span className="message">{tag}</span>,
              Role: ({ role }) => role,
              Snapshots: ({ role, max_snapshots }) => role === "operator" && `at most ${max_snapshots}`,
              Guests: ({ tag }) => <Tagged tag={tag} />,
              ...(isRoot && { Actions: (grant: Grant) => <ActionButtons inline of={[editGrant(grant), revoke(grant)]} /> }),
            }}
          />
        )}
      </Loaded>
      {!isRoot && <p className="subtle">Only root can change a grant; that needs administrative access.</p>}
    </Section>
  );
}

export function Grants() {
  if (useClient().writable) return <AllGrants />;
  return (
    <Section title="Grants">
      <p className="subtle">None of your groups has a grant. Listing the others needs administrative access.</p>
    </Section>
  );
}
