import { Section } from "./Section.tsx";

/** Stands in for a section that shows what others have done. */
export function WithheldHistory({ title }: { title: string }) {
  return (
    <Section title={title}>
      <p className="subtle">Only root and the group virtlvm may read this history. Turn on administrative access to see it.</p>
    </Section>
  );
}
