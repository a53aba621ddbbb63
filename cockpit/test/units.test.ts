import assert from "node:assert/strict";
import { test } from "node:test";
import { parseHeaders } from "../src/actions/notifications.ts";
import { forest, type TreeNode } from "../src/forest.ts";
import { formatAge, formatPeriod, formatSize, formatSpan, parseInteger, parsePeriod, parseSize } from "../src/format.ts";
import { cockpitOf } from "../src/route.ts";
import { withoutFlags, withUserNames } from "../src/wording.ts";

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

test("messages name fields instead of flags", () => {
  for (const [message, expected] of Object.entries({
    "vg is full; specify --to-vg": "vg is full; specify “Volume group”",
    "vm1 is running; shut it down, or use --force": "vm1 is running; shut it down",
    "created vg/a (not zeroed; see --zero)": "created vg/a",
    "To undo it, run 'virtlvm backup restore wiki --undo'": "To undo it, run 'virtlvm backup restore wiki --undo'",
    "--linked needs a template": "“linked” needs a template",
    'invalid name "a --b"; rename a--b': 'invalid name "a --b"; rename a--b',
  })) {
    assert.equal(withoutFlags(message, new Map([["to-vg", "Volume group"]])).text, expected);
  }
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
