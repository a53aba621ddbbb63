// Turns the daemons' cumulative counters into a short history of rates.
import type { Schemas } from "./api/types.ts";

/** The milliseconds of history. */
export const historySpan = 180_000;

/** The milliseconds that a plot covers at first. It is compressed as the history grows. */
const leastSpan = 20_000;

/** Samples that are further apart, such as around the time in which the page was hidden, yield no rate. */
const longestInterval = 30_000;

/** The share of a limit from which it holds a guest back, as in `virtlvm top`. */
const limitedFrom = 0.85;

/** An unknown figure is absent. Hosts have only `cpu` and the bytes per second. */
export interface Rates {
  /** The number of busy processors. */
  cpu?: number;
  /** The number of virtual processors that wait for a real one. */
  wait?: number;
  /** Resident bytes. */
  memory?: number;
  iops?: number;
  /** The mean milliseconds of a disk request, or 0 if none has ended. */
  latency?: number;
  /** The largest share of a limit that was used, or 0 without limits. */
  limit?: number;
  read?: number;
  written?: number;
  received?: number;
  sent?: number;
}

export interface Point extends Rates {
  /** The browser's time in milliseconds. */
  at: number;
  /** The resources whose limit holds the guest back. */
  limited?: string[];
}

type Sample = Omit<Schemas["LoadCounters"], "time"> & {
  host: string;
  /** By the host's clock, in milliseconds. */
  time: number;
};

interface Series {
  /** The sample of the latest poll, if that had one. */
  last?: Sample;
  /** The number of processors. */
  cpus?: number;
  /** One for each poll, oldest first. */
  points: Point[];
}

export interface History {
  /** The browser's time of the first poll. */
  since: number;
  /** The milliseconds that all plots cover. */
  span: number;
  /** The latest response. */
  latest: Schemas["HostLoad"][];
  /** By name. */
  hosts: ReadonlyMap<string, Series>;
  /** By UUID, so that a plot continues after a migration. */
  guests: ReadonlyMap<string, Series>;
}

/** Counts the disks that both samples have. `interval` is in milliseconds. */
function requestsBetween(before: Sample, after: Sample, interval: number): Rates {
  const increases = Object.entries(after.disks ?? {}).flatMap(([target, now]) => {
    const then = before.disks?.[target];
    if (!then) return [];
    const requests = now.read.requests + now.write.requests - then.read.requests - then.write.requests;
    const microseconds = now.read.time + now.write.time - then.read.time - then.write.time;
    return requests >= 0 && microseconds >= 0 ? [{ requests, microseconds }] : [];
  });
  if (increases.length === 0) return {};
  const requests = increases.reduce((sum, disk) => sum + disk.requests, 0);
  const microseconds = increases.reduce((sum, disk) => sum + disk.microseconds, 0);
  return { iops: (1000 * requests) / interval, latency: requests && microseconds / 1000 / requests };
}

/** Omits a limit that has changed between the samples. */
function limitsBetween(before: Sample, after: Sample, interval: number): Omit<Point, "at"> {
  const uses = Object.entries(after.limits ?? {}).flatMap(([key, { resource, rate, used }]) => {
    const then = before.limits?.[key];
    if (then?.rate !== rate || used < then.used) return [];
    return [{ resource, share: (1000 * (used - then.used)) / interval / rate }];
  });
  const limited = [...new Set(uses.filter(({ share }) => share >= limitedFrom).map(({ resource }) => resource))];
  const isComplete = after.name !== undefined && !before.problem && !after.problem;
  if (limited.length === 0 && !isComplete) return {};
  return { limit: Math.max(0, ...uses.map(({ share }) => share)), limited };
}

function ratesBetween(before?: Sample, after?: Sample): Omit<Point, "at"> {
  if (!before || after?.host !== before.host || after.epoch !== before.epoch) return {};
  const interval = after.time - before.time;
  if (!(interval > 0 && interval <= longestInterval)) return {};
  const rate = (counter: (sample: Sample) => number | undefined) => {
    const increase = (counter(after) ?? NaN) - (counter(before) ?? NaN);
    return increase >= 0 ? (1000 * increase) / interval : undefined;
  };
  return {
    cpu: rate(({ cpu }) => cpu && cpu / 1000),
    read: rate(({ disk }) => disk?.in),
    written: rate(({ disk }) => disk?.out),
    received: rate(({ network }) => network?.in),
    sent: rate(({ network }) => network?.out),
    ...(after.cpu_wait !== undefined && { wait: rate(({ cpu_wait: wait }) => wait && wait / 1000) }),
    ...(after.memory !== undefined && { memory: after.memory }),
    ...requestsBetween(before, after, interval),
    ...limitsBetween(before, after, interval),
  };
}

/** Adds a point to each series, and drops a series that has been without samples for the whole span. */
function extend(all: ReadonlyMap<string, Series> | undefined, samples: ReadonlyMap<string, Sample>, at: number) {
  const extended = new Map<string, Series>();
  for (const key of new Set([...(all?.keys() ?? []), ...samples.keys()])) {
    const [before, last] = [all?.get(key), samples.get(key)];
    const kept = before?.points.filter((point) => point.at >= at - historySpan) ?? [];
    if (last ?? kept.some(({ cpu }) => cpu !== undefined)) {
      extended.set(key, {
        last,
        cpus: last?.cpus ?? before?.cpus,
        points: [...kept, { ...ratesBetween(before?.last, last), at }],
      });
    }
  }
  return extended;
}

/** Returns the history after a poll. Whatever is missing from the response gets a gap. */
export function advance(history: History | undefined, latest: Schemas["HostLoad"][], at: number): History {
  const [hosts, guests] = [new Map<string, Sample>(), new Map<string, Sample>()];
  for (const load of latest) {
    const origin = { host: load.host, time: Date.parse(load.time ?? "") };
    if (load.counters) hosts.set(load.host, { ...load.counters, ...origin, cpus: load.cpus });
    for (const [uuid, counters] of Object.entries(load.guests ?? {})) {
      guests.set(uuid, { ...counters, ...origin, time: counters.time ? Date.parse(counters.time) : origin.time });
    }
  }
  const since = history?.since ?? at;
  const span = Math.min(Math.max(at - since, leastSpan), historySpan);
  return { since, span, latest, hosts: extend(history?.hosts, hosts, at), guests: extend(history?.guests, guests, at) };
}

/** Says what is missing from the response of a host, and why. `only` selects the UUID of a guest. */
export function gapsOf({ host, problem, guests = {} }: Schemas["HostLoad"], only?: string): string[] {
  const gaps = problem ? [`The load of ${host} is incomplete: ${problem}`] : [];
  const namesByProblem = new Map<string, string[]>();
  for (const [uuid, { name = uuid, problem }] of Object.entries(guests)) {
    if (problem && uuid === (only ?? uuid)) namesByProblem.set(problem, [...(namesByProblem.get(problem) ?? []), name]);
  }
  for (const [problem, names] of namesByProblem) {
    const shown = names.sort().slice(0, 4).join(", ") + (names.length > 4 ? ` and ${names.length - 4} more` : "");
    gaps.push(`The load of ${shown} on ${host} is incomplete: ${problem}`);
  }
  return gaps;
}
