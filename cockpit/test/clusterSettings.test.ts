// The settings of the cluster, against a stub of the API.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { after, test } from "node:test";
import { act, inspect, open, row, serve, stopAll, visit } from "./harness.ts";
import { StubDaemon } from "./stub.ts";

const directory = mkdtempSync("/tmp/virtlvm-web.");
const daemon = new StubDaemon(`${directory}/virtlvm.sock`);
const submitted = () => daemon.posted.at(-1)?.body;

after(async () => {
  await daemon.stop();
  rmSync(directory, { recursive: true });
  await stopAll();
});

test("a setting is shown with its sources, changed and unset", async () => {
  const setting = { name: "keep-audit", description: "Retention", value: "730d", default: "365d", cluster: "400d" };
  daemon.respond({ "/v1/cluster/settings": { settings: [{ ...setting, hosts: { "kvm-x": "730d" } }] } });
  await daemon.start();
  const page = await open((await serve("cockpit.sh", directory)).url);
  await visit(page, "Hosts");
  await page.getByText("kvm-x: 730d").waitFor();
  await inspect(page, "cluster-settings");

  await act(row(page, "keep-audit"), "Edit", { Value: "900d" });
  assert.deepEqual(submitted(), { kind: "cluster.set", args: { set: { "keep-audit": "900d" } } });
  await act(row(page, "keep-audit"), "Unset");
  assert.deepEqual(submitted(), { kind: "cluster.set", args: { unset: ["keep-audit"] } });
  await act(page, "Forget a former host", { Host: "kvm-x" });
  assert.deepEqual(submitted(), { kind: "cluster.set", args: { forget: ["kvm-x"] } });
});
