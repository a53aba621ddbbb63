import { Progress, type ProgressProps } from "@patternfly/react-core";

interface Props {
  name: string;
  used: number;
  total: number;
  text: string;
  variant?: ProgressProps["variant"];
}

/** A bar for a table cell. */
export function Meter({ name, used, total, text, variant }: Props) {
  return (
    <div className="meter">
      {text}
      <Progress
        aria-label={name}
        size="sm"
        measureLocation="none"
        value={(100 * used) / total}
        valueText={text}
        variant={variant}
        hideStatusIcon
      />
    </div>
  );
}
