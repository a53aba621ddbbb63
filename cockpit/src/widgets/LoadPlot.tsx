import { formatSize } from "../format.ts";
import type { Point, Rates } from "../load.ts";
import { Plot } from "./Plot.tsx";

interface Scale {
  rates: (keyof Rates)[];
  format: (value: number) => string;
  /** Smaller values do not fill a plot, so that an idle guest looks idle. */
  leastTop: number;
  /** The values are numbers of processors. */
  perProcessor?: boolean;
}

const percentage = { format: (share: number) => `${Math.round(100 * share)}%`, leastTop: 1 };
const traffic = { format: (bytes: number) => `${formatSize(Math.round(bytes))}/s`, leastTop: 1024 ** 2 };

const scales = {
  CPU: { rates: ["cpu"], ...percentage, perProcessor: true },
  "CPU wait": { rates: ["wait"], ...percentage, perProcessor: true },
  Resident: { rates: ["memory"], format: (bytes) => formatSize(bytes), leastTop: 1024 ** 2 },
  IOPS: { rates: ["iops"], format: (requests) => requests.toFixed(0), leastTop: 100 },
  Disk: { rates: ["read", "written"], ...traffic },
  Latency: { rates: ["latency"], format: (ms) => `${ms.toFixed(ms < 10 ? 2 : 0)} ms`, leastTop: 10 },
  Network: { rates: ["received", "sent"], ...traffic },
  Limit: { rates: ["limit"], ...percentage },
} satisfies Record<string, Scale>;

export type Measure = keyof typeof scales;
export const guestMeasures = Object.keys(scales) as Measure[];
export const hostMeasures: Measure[] = ["CPU", "Disk", "Network"];

interface Values {
  measure: Measure;
  points?: Point[];
  /** The number of processors that is 100%. For a guest it is one, as in `virtlvm top`. */
  cpus?: number;
}

function valueOf(scale: Scale, point: Point | undefined, summed: (keyof Rates)[], cpus?: number) {
  const sum = summed.reduce((total, rate) => total + (point?.[rate] ?? NaN), 0);
  const value = scale.perProcessor ? sum / (cpus ?? NaN) : sum;
  return Number.isNaN(value) ? undefined : value;
}

/** The latest value of a measure, with both directions summed. */
export const currentValue = ({ measure, points, cpus }: Values) =>
  valueOf(scales[measure], points?.at(-1), scales[measure].rates, cpus);

/** Formats a value of the latest point. */
function describe({ measure, points }: Values, value?: number) {
  if (value === undefined) return "unknown";
  const limited = points?.at(-1)?.limited ?? [];
  if (measure === "Limit" && limited.length > 0) return <strong>{limited.join(", ")} limited</strong>;
  return scales[measure].format(value);
}

/** The current value of a measure alone. */
export function LoadFigure(values: Values) {
  return <span className="legend">{describe(values, currentValue(values))}</span>;
}

interface Props extends Values {
  /** The milliseconds that the plot covers. */
  span: number;
  /** Shows only the sum of both directions, on one line. */
  compact?: boolean;
}

/** The current value of a measure, and its recent history. */
export function LoadPlot({ measure, points = [], span, cpus, compact }: Props) {
  const scale: Scale = scales[measure];
  const groups = compact ? [scale.rates] : scale.rates.map((rate) => [rate]);
  const lines = groups.map((summed) => points.map((point) => valueOf(scale, point, summed, cpus)));
  const known = lines.flat().filter((value) => value !== undefined);
  const peak = known.length > 0 ? `peak ${scale.format(Math.max(...known))}` : "no data";
  const now = lines.map((values) => values.at(-1));
  return (
    <div className={compact ? "load compact" : "load"} title={peak}>
      <div className="legend">
        {now.map((value, i) => (
          <span key={i} className={lines.length > 1 ? `key line-${i}` : undefined}>
            {describe({ measure, points }, value)} {lines.length > 1 && <span className="subtle">{groups[i]}</span>}
          </span>
        ))}
      </div>
      <Plot
        label={`${measure} load, ${peak}`}
        times={points.map(({ at }) => at)}
        span={span}
        lines={lines}
        top={Math.max(scale.leastTop, ...known)}
      />
    </div>
  );
}
