import assert from "node:assert/strict";
import { test } from "node:test";
import { statusAlarms } from "../src/alarms";
import { forest, type TreeNode } from "../src/forest";
import { formatSize, parseSize } from "../src/format";
import { status } from "./stub";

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

test("a failure that is also listed as a problem raises one alarm", () => {
  const alarms = statusAlarms(status({ database: "disk is full", problems: ["journal: disk is full", "vg_san is nearly full"] }));
  assert.deepEqual(
    alarms.map((alarm) => alarm.detail),
    ["disk is full", "vg_san is nearly full"],
  );
});
