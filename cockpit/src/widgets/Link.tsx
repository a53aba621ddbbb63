import { Flex } from "@patternfly/react-core";
import { href, type View } from "../route.ts";

export function Link({ view, name }: { view: View; name: string | number }) {
  return <a href={href(view, name)}>{name}</a>;
}

/** Links to the first `limit` objects and counts the others. */
export function Links({ view, names, limit = 12 }: { view: View; names: string[]; limit?: number }) {
  return (
    <Flex columnGap={{ default: "columnGapMd" }} rowGap={{ default: "rowGapNone" }}>
      {names.slice(0, limit).map((name) => (
        <Link key={name} view={view} name={name} />
      ))}
      {names.length > limit && <a href={href(view)}>and {names.length - limit} more</a>}
    </Flex>
  );
}
