import assert from "node:assert/strict";
import { test } from "node:test";
import type { LastBackup } from "../src/api/backups.ts";
import type { Guest, Schemas } from "../src/api/types.ts";
import { judge, mayFail, type Facts, type Verdict } from "../src/safety.ts";
import { capacity, guest, ha, host } from "./stub.ts";

const ago = (days: number) => new Date(-days * 86_400_000).toISOString();

function facts(last: LastBackup = {}, status?: Partial<Schemas["BackupStatus"]>): Facts {
  const entry = { guest: "vm", uuid: "vm", state: "no policy", ...status } as const;
  return { now: 0, lastBackup: () => last, backupStatus: status && new Map([["vm", [entry]]]) };
}

test("a guest is judged by its state and its HA", () => {
  const cases: [Partial<Guest>, down: Verdict, ha: Verdict][] = [
    [{}, "safe", "unsafe"],
    [{ name: "virtlvm-test-1" }, "safe", "safe"],
    [{ state: "shut off", wanted: "stopped" }, "safe", "safe"],
    [{ state: "paused", ha: ha("protected") }, "unsafe", "safe"],
    [{ state: "shut off", wanted: "running", ha: ha("failed") }, "unsafe", "unsafe"],
    [{ state: "unknown" }, "unknown", "unknown"],
    [{ state: "unknown", ha: ha("unknown") }, "unknown", "unknown"],
  ];
  for (const [more, ...expected] of cases) {
    const verdicts = (["down", "ha"] as const).map((concern) => judge(concern, guest("vm", more), facts()));
    assert.deepEqual(verdicts, expected, JSON.stringify(more));
  }
});

test("a backup counts if it is on schedule or recent, and a test if it was confirmed", () => {
  const [fresh, old] = [1, 20].map((days) => ({ time: ago(days), complete: true }));
  const booted = (days: number) => ({ last_tested: ago(days), last_booted: ago(days) });
  const cases: [LastBackup | undefined, Partial<Schemas["BackupStatus"]> | undefined, backup: Verdict, test: Verdict][] = [
    [fresh, booted(1), "safe", "safe"],
    [fresh, booted(91), "safe", "unsafe"],
    [fresh, { last_tested: ago(1) }, "safe", "unknown"],
    [fresh, undefined, "unknown", "unknown"],
    [old, {}, "unsafe", "unsafe"],
    [old, { state: "ok", last_success: ago(20) }, "safe", "unsafe"],
    [old, { state: "suspended", last_success: ago(20) }, "unsafe", "unsafe"],
    [{ ...old, complete: false }, {}, "unknown", "unsafe"],
    [{ ...fresh, state: "failed" }, booted(1), "unsafe", "unknown"],
    [{ ...fresh, unreadable: true }, { state: "ok", last_success: ago(1), ...booted(1) }, "unknown", "unknown"],
    [{ state: "none" }, booted(1), "unsafe", "unsafe"],
    [{ state: "unknown" }, {}, "unknown", "unsafe"],
  ];
  for (const [last, status, ...expected] of cases) {
    const verdicts = (["backup", "test"] as const).map((concern) => judge(concern, guest("vm"), facts(last, status)));
    assert.deepEqual(verdicts, expected, JSON.stringify([last, status]));
  }
});

test("a host may fail only if all live hosts answer", () => {
  const known = {
    ...facts(),
    hosts: [host("a"), host("b")],
    capacities: [capacity("a", "possible"), capacity("b", "incomplete")],
  };
  const verdicts = (more: Partial<Facts>) => ["a", "b"].map((name) => mayFail(name, { ...known, ...more }));
  assert.deepEqual(verdicts({}), ["safe", "unsafe"]);
  assert.deepEqual(verdicts({ capacities: undefined }), ["unknown", "unknown"]);
  assert.deepEqual(verdicts({ hosts: undefined }), ["unknown", "unsafe"]);
  assert.deepEqual(verdicts({ hosts: [...known.hosts, host("c", { daemon: undefined })] }), ["unknown", "unsafe"]);
  assert.deepEqual(verdicts({ hosts: [...known.hosts, host("c", { state: "dead", daemon: undefined })] }), ["safe", "unsafe"]);
});
