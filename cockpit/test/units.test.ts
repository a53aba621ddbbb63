import assert from "node:assert/strict";
import { test } from "node:test";
import { parseHeaders } from "../src/actions/notifications.ts";
import { actionOf } from "../src/actions/remedies.ts";
import type { Remedy } from "../src/api/types.ts";
import { forest, type TreeNode } from "../src/forest.ts";
import { formatAge, formatPeriod, formatSize, formatSpan, parseInteger, parsePeriod, parseSize } from "../src/format.ts";
import { cockpitOf } from "../src/route.ts";
import { withUserNames } from "../src/wording.ts";

test("sizes need a unit and are binary", () => {
  assert.deepEqual(["1k", " 512M ", "1.5 GiB"].map(parseSize), [1024, 512 * 1024 ** 2, 1.5 * 1024 ** 3]);
  for (const text of ["", "20", "0G", "-1G", "1,5G", "1e3G", "20GB", "20G1", "99999P"]) {
    assert.throws(() => parseSize(text), /invalid size/, text);
  }
  assert.deepEqual([0, 1023, 1536, 1024 ** 4].map(formatSize), ["0 B", "1023 B", "1.5 KiB", "1 TiB"]);
});

test("a forest keeps orphans and the members of a cycle", () => {
  const parents = new Map(Object.entries({ b: "a", orphan: "missing", x: "y", y: "x" }));
  const items = ["b", "a", "orphan", "x", "y"].map((name) => ({ name }));
  const text = (nodes: TreeNode<{ name: string }>[]): string => nodes.map((n) => `${n.item.name}(${text(n.children)})`).join("");
  assert.equal(text(forest(items, (item) => parents.get(item.name))), "a(b())orphan()x(y())");
});

test("numbers are whole, and ages are rounded down", () => {
  assert.equal(parseInteger("-3"), -3);
  for (const text of ["", "0", "1.5", "1e3", "two"]) assert.throws(() => parseInteger(text, 1), /invalid number/, text);
  const ages = [-0.5, -119, -47.9 * 60, 72 * 60].map((minutes) => formatAge(new Date(minutes * 60_000).toISOString(), 0));
  assert.deepEqual(ages, ["just now", "119 minutes ago", "47 hours ago", "in 3 days"]);
});

test("periods need a unit, and an invalid header is not quoted", () => {
  const periods = ["90s", "30m", "36h", "7d"];
  assert.deepEqual(periods.map(parsePeriod), [90, 1800, 129_600, 604_800]);
  assert.deepEqual(periods.map(parsePeriod).map(formatPeriod), periods);
  for (const text of ["", "5", "0h", "-1h", "1.5h", "1M"]) assert.throws(() => parsePeriod(text), /invalid period/, text);
  assert.deepEqual(parseHeaders("A: b:c \r\n\nX-Y:z"), { A: "b:c", "X-Y": "z" });
  for (const text of ["Bearer secret", "Authorization: "])
    assert.throws(() => parseHeaders(text), /^Error: header 1 is invalid; [a-z ,]+$/);
});

test("a remedy has an action only if that does the same", () => {
  const requestOf = (line: string, more?: Partial<Remedy>) =>
    [actionOf({ line, argv: line.split(" "), ...more })?.request(() => "") ?? []].flat()[0];
  for (const [line, kind, args] of [
    ["backup restore wiki --undo", "backup.undo", { guest: "wiki" }],
    ["guest start web --on kvm-b", "guest.start", { guest: "web", on: "kvm-b", discard_saved: undefined }],
    ["guest start web --discard-saved", "guest.start", { guest: "web", on: undefined, discard_saved: true }],
    ["guest stop web --force", "guest.stop", { guest: "web", force: true }],
    ["guest resume web", "guest.resume", { guest: "web" }],
    ["guest migrate web --to-host kvm-b", "guest.migrate", { guest: "web", to: "kvm-b" }],
    ["snapshot delete web old", "snapshot.delete", { guest: "web", name: "old" }],
    ["host restore kvm-b", "host.restore", { host: "kvm-b" }],
    ["host drain kvm-b", "host.drain", { host: "kvm-b", to: undefined }],
    ["vg evacuate old --reopen", "vg.evacuate", { vg: "old", reopen: true }],
    ["volume template --undo vg/linux", "volume.template", { volume: "vg/linux", undo: true }],
    ["volume delete vg/old", "volume.delete", { volume: "vg/old" }],
  ] as const) {
    assert.deepEqual(requestOf(`virtlvm ${line}`), { kind, args });
  }
  for (const line of ["backup restore wiki", "guest stop web --timeout 5", "guest stop --all", "guest stop -- -x"]) {
    assert.equal(requestOf(`virtlvm ${line}`), undefined, line);
  }
  assert.equal(requestOf("virtlvm volume delete VG/LV", { placeholders: ["VG/LV"] }), undefined);
  assert.equal(requestOf("virtlvm guest stop web", { host: "kvm-b" }), undefined);
  assert.equal(requestOf("virtlvm guest stop web", { argv: undefined }), undefined);
});

test("callers have names", () => {
  const causes = ["operator uid 0 on kvm-b", "cancelled (operator uid 1000 (alice): too slow)", "operator uid 1001"];
  assert.deepEqual(causes.map(withUserNames), ["root on kvm-b", "cancelled (alice: too slow)", "user 1001"]);
});

test("another host's Cockpit has the domain and port of this one", () => {
  const page = (origin: string) => `${origin}/cockpit/@localhost/virtlvm/index.html`;
  assert.equal(cockpitOf("kvm-a", "kvm-a", page("https://192.0.2.1/admin")), "https://192.0.2.1/admin");
  assert.equal(cockpitOf("kvm-b", "kvm-a", page("https://kvm-a.example.org:8443")), "https://kvm-b.example.org:8443");
  assert.equal(cockpitOf("kvm-b", "kvm-a", page("https://kvm-a1:8443")), "https://kvm-b:9090");
});

test("a span has its two largest units", () => {
  assert.deepEqual([0, 59.6, 125, 3601, 40 * 86_400 + 3 * 3600 + 7].map(formatSpan), [
    "0 s",
    "1 min",
    "2 min 5 s",
    "1 h",
    "40 d 3 h",
  ]);
});
