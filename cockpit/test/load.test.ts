import assert from "node:assert/strict";
import { test } from "node:test";
import type { Schemas } from "../src/api/types.ts";
import { advance, gapsOf, historySpan, type History } from "../src/load.ts";

/** A response in which a host and the guest "vm" have both counted to `count`. */
function sample(seconds: number, count: number, more: Partial<Schemas["LoadCounters"]> = {}, host = "kvm-a") {
  const counters = { epoch: "1", cpu: count, disk: { in: count, out: 2 * count }, network: { in: 0, out: count }, ...more };
  return [{ host, time: new Date(1000 * seconds).toISOString(), cpus: 4, counters, guests: { vm: counters } }];
}

const replay = (...polls: Schemas["HostLoad"][][]) =>
  polls.reduce<History | undefined>((history, poll, i) => advance(history, poll, 5000 * i), undefined);

const reads = (...polls: Schemas["HostLoad"][][]) =>
  replay(...polls)
    ?.guests.get("vm")
    ?.points.map(({ read }) => read);

test("rates follow from the host's clock", () => {
  const host = replay(sample(0, 0), sample(2, 3000))?.hosts.get("kvm-a");
  assert.deepEqual(host?.points.at(-1), { at: 5000, cpu: 1.5, read: 1500, written: 3000, received: 0, sent: 1500 });
  assert.equal(host.cpus, 4);
});

test("a reset leaves a gap, and neither a spike nor a negative rate", () => {
  for (const [reason, polls] of Object.entries({
    restart: [sample(10, 9e9, { epoch: "2" }), sample(15, 9e9 + 50, { epoch: "2" })],
    migration: [sample(10, 9e9, {}, "kvm-b"), sample(15, 9e9 + 50, {}, "kvm-b")],
    "detached disk": [sample(10, 5), sample(15, 55)],
    "clock set back": [sample(1, 9e9), sample(6, 9e9 + 50)],
    "hidden page": [sample(500, 9e9), sample(505, 9e9 + 50)],
  })) {
    assert.deepEqual(reads(sample(0, 100), sample(5, 150), ...polls), [undefined, 10, undefined, 10], reason);
  }
});

test("a missing sample is not a zero", () => {
  for (const gap of [[], [{ host: "kvm-a", problem: "timeout" }], sample(10, 200, { disk: undefined })]) {
    const all = reads(sample(0, 100), sample(5, 150), gap, sample(15, 250), sample(20, 300));
    assert.deepEqual(all, [undefined, 10, undefined, undefined, 10]);
  }
});

test("the history is bounded, and forgets a guest that is gone", () => {
  const kept = historySpan / 5000 + 1;
  const polls = Array.from({ length: 2 * kept }, (_, i) => sample(5 * i, i));
  assert.equal(reads(...polls)?.length, kept);
  assert.equal(replay(...polls)?.span, historySpan);
  assert.equal(replay(...polls, ...polls.map(() => []))?.guests.size, 0);
});

test("a guest has requests, latency and limits, by the time at which it was read", () => {
  const guest = (seconds: number, requests: number, rate = 100) => {
    const write = { requests, bytes: 0, time: 4000 * requests };
    return sample(60 + seconds / 2, 0, {
      name: "vm",
      time: new Date(1000 * seconds).toISOString(),
      cpu_wait: 250 * seconds,
      memory: 4096,
      disks: { vda: { read: { requests: 0, bytes: 0, time: 0 }, write } },
      limits: { requests: { resource: "disk", rate, used: requests } },
    });
  };
  const points = replay(guest(0, 0), guest(2, 190), guest(4, 290), guest(6, 490, 50))?.guests.get("vm")?.points;
  assert.deepEqual(
    points?.slice(1).map(({ wait, memory, iops, latency, limit, limited }) => [wait, memory, iops, latency, limit, limited]),
    [
      [0.25, 4096, 95, 4, 0.95, ["disk"]],
      [0.25, 4096, 50, 4, 0.5, []],
      [0.25, 4096, 100, 4, 0, []],
    ],
  );
});

test("gaps name their guest or host", () => {
  const guests = { a: { epoch: "1", name: "db", problem: "it hangs" }, b: { epoch: "2", name: "web" } };
  assert.deepEqual(gapsOf({ host: "kvm-a", guests }), ["The load of db on kvm-a is incomplete: it hangs"]);
  assert.deepEqual(gapsOf({ host: "kvm-a", guests }, "b"), []);
  assert.deepEqual(gapsOf({ host: "kvm-b", problem: "timeout" }), ["The load of kvm-b is incomplete: timeout"]);
});
