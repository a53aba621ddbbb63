interface Props {
  label: string;
  /** The times of the values in milliseconds, ascending. The last is at the right edge. */
  times: number[];
  /** The milliseconds from the left edge to the right. */
  span: number;
  /** One or two lines. An absent value is a gap. */
  lines: (number | undefined)[][];
  /** The value at the upper edge. */
  top: number;
}

export function Plot({ label, times, span, lines, top }: Props) {
  const end = times.at(-1) ?? 0;
  const path = (values: (number | undefined)[]) =>
    values
      .map((value, i) => {
        if (value === undefined) return "";
        const place = `${(100 - (100 * (end - (times[i] ?? 0))) / span).toFixed(1)} ${(100 - (100 * value) / top).toFixed(1)}`;
        return values[i - 1] === undefined ? `M${place}` : `L${place}`; // a single value is not drawn
      })
      .join("");
  return (
    <svg className="plot" role="img" aria-label={label} viewBox="0 0 100 100" preserveAspectRatio="none">
      {lines.map((values, i) => (
        <path key={i} className={`line-${i}`} d={path(values)} />
      ))}
    </svg>
  );
}
