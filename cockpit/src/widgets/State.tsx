import { Label, type LabelProps } from "@patternfly/react-core";

const colors = new Map<string, LabelProps["color"]>([
  ...["live", "running", "protected", "succeeded", "ok", "possible", "ready"].map((state) => [state, "green"] as const),
  ...["fail", "dead", "failed", "crashed", "blocked", "behind", "refused", "unusable", "offline", "transport-offline"].map(
    (state) => [state, "red"] as const,
  ),
  ...["unknown", "undetermined", "unreachable", "unresolved", "paused", "waiting", "overdue", "suspended", "incomplete"].map(
    (state) => [state, "orange"] as const,
  ),
  ["degraded", "red"],
  ["unprotected", "red"],
  ...["in progress", "restarting", "drained", "current", "due", "evacuating"].map((state) => [state, "blue"] as const),
]);

/** The state of a host, guest or command. */
export function State({ state }: { state: string }) {
  return (
    <Label isCompact color={colors.get(state) ?? "grey"}>
      {state}
    </Label>
  );
}
