import { ActionButton } from "../actions/ActionButton.tsx";
import { isTemplate, replaceTemplate, templateNameOf } from "../actions/volumes.ts";
import { useLive } from "../api/session.ts";
import type { Volume } from "../api/types.ts";
import { formatSize } from "../format.ts";
import { Link, Links } from "../widgets/Link.tsx";
import { Rows } from "../widgets/Listing.tsx";
import { current } from "../widgets/Loaded.tsx";
import { Section } from "../widgets/Section.tsx";
import { State } from "../widgets/State.tsx";

function stateOf({ purpose, replaced }: Volume) {
  if (purpose === "leftover") return purpose;
  return replaced ? "replaced" : "current";
}

const byName = (a: Volume, b: Volume) =>
  templateNameOf(a).localeCompare(templateNameOf(b)) || Number(Boolean(a.replaced)) - Number(Boolean(b.replaced));

/** The images of each template, the current one first. The list of volumes reports a failure of their common query. */
export function Templates() {
  const templates = current(useLive("/v1/volumes", { purposes: true }))?.filter(isTemplate) ?? [];
  if (templates.length === 0) return null;
  return (
    <Section title="Templates">
      <Rows
        what="templates"
        rows={templates.sort(byName)}
        id={(volume) => volume.uuid}
        columns={{
          Template: (volume) => <strong className="nowrap">{templateNameOf(volume)}</strong>,
          State: (volume) => <State state={stateOf(volume)} />,
          Volume: (volume) => <Link view="volumes" name={volume.name} />,
          Allocated: (volume) => formatSize(volume.size),
          Guests: (volume) => <Links view="guests" names={volume.users ?? []} />,
          Actions: (volume) => !volume.replaced && <ActionButton inline action={replaceTemplate(templateNameOf(volume))} />,
        }}
      />
    </Section>
  );
}
