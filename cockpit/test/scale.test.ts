// The page at the usual size and at ten times that, against a stub of the API. It asserts counts, and only prints times.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { after, before, test, type TestContext } from "node:test";
import type { CDPSession, Page } from "playwright-core";
import { button, fill, open, serve, stopAll } from "./harness.ts";
import { command, GiB, guest, lock, StubDaemon, volume } from "./stub.ts";

const sizes = [30, 300];
const backupsPerGuest = 14;

const directory = mkdtempSync("/tmp/virtlvm-web.");
const daemon = new StubDaemon(`${directory}/virtlvm.sock`);
let page: Page;
let devtools: CDPSession;

before(async () => {
  daemon.respond({});
  await daemon.start();
  page = await open((await serve("cockpit.sh", directory)).url);
  devtools = await page.context().newCDPSession(page);
  await devtools.send("Performance.enable", { timeDomain: "threadTicks" });
});
after(async () => {
  await daemon.stop();
  rmSync(directory, { recursive: true });
  await stopAll();
});

/** Serves guests with two disks and their backups, and leaves the present view. */
async function populate(size: number) {
  const now = new Date().toISOString();
  const names = Array.from({ length: size }, (_, i) => `vm${i}`);
  const volumes = names.flatMap((name) => [volume(`vg/${name}`), volume(`vg/${name}-data`)]);
  const backups = names.flatMap((name) =>
    Array.from({ length: backupsPerGuest }, (_, i) => ({ guest: name, uuid: name, id: `${name}-${i}`, size: GiB, created: now })),
  );
  await show("notifications");
  await page.locator("nav [aria-current=page]", { hasText: "Notifications" }).waitFor();
  daemon.respond({
    "/v1/cluster/guests": { host: "kvm-a", guests: names.map((name) => guest(name)) },
    "/v1/cluster/resources": names.map((name) => ({ name, uuid: name, cpus: 2, memory: GiB })),
    "/v1/volumes": volumes,
    "/v1/locks": volumes.map(lock),
    "/v1/backup/status": names.map((name) => ({ guest: name, uuid: name, policy: "nightly", dir: "/mnt", state: "ok" })),
    "/v1/backups": [{ host: "kvm-a", dir: "/mnt", backups }],
  });
  daemon.requested.length = 0;
}

const show = (view: string) => page.evaluate((hash) => (location.hash = hash), `#/${view}`);

/** Prints the processor time that the page's scripts take for a step. That of the test's own scripts does not count. */
async function measure(t: TestContext, name: string, step: () => Promise<unknown>) {
  async function seconds() {
    const { metrics } = await devtools.send("Performance.getMetrics");
    return metrics.find((metric) => metric.name === "ScriptDuration")?.value ?? NaN;
  }
  const began = await seconds();
  await step();
  t.diagnostic(`${name}: ${Math.round(1000 * ((await seconds()) - began))} ms`);
}

test("no view sends a request for each guest", async (t) => {
  for (const [view, goal] of Object.entries({ overview: "vm0", guests: "vm0", volumes: "vg/vm0", backups: "vm0" })) {
    for (const size of sizes) {
      await populate(size);
      await measure(t, `${view}, ${size} guests`, async () => {
        await show(view);
        await page.locator(`a:text-is("${goal}")`).waitFor();
      });
      const distinct = [...new Set(daemon.requested)];
      assert.ok(distinct.length < 20, distinct.join("\n"));
      assert.ok((await page.locator("tbody tr").count()) <= 50);
    }
  }
});

test("an action on all guests plans, submits and reads each command once", async (t) => {
  const count = (pattern: RegExp) => daemon.requested.filter((path) => pattern.test(path)).length;
  let lastID = 0;
  daemon.handlers["/v1/commands"] = (_, response) => response.end(JSON.stringify(command({ id: ++lastID })));
  daemon.queries["/v1/commands/{id}"] = () => command({ finished: new Date().toISOString() });
  daemon.plan = ({ args }) => ({ changes: [{ object: JSON.stringify(args), property: "memory", from: "2 GiB", to: "1 GiB" }] });
  const dialog = page.locator("[role=dialog]");
  const submit = dialog.locator("button[type=submit]");
  for (const size of sizes) {
    await populate(size);
    await show("guests");
    await page.locator('a:text-is("vm0")').waitFor();
    await page.getByLabel("Select all").check();
    await button(page.getByRole("group", { name: "Selected guests" }), "Revert").click();
    await fill(page, { Snapshot: "good" });
    await measure(t, `plan, ${size} guests`, async () => {
      await submit.click();
      await dialog.getByText("Runs on").waitFor();
    });
    await measure(t, `typing, ${size} guests`, () => dialog.locator("input").pressSequentially(`${size} guests`));
    await measure(t, `run, ${size} guests`, async () => {
      await submit.click();
      await submit.getByText("Done").waitFor();
    });
    await submit.click();
    assert.deepEqual([/^\/v1\/commands\/plan/, /^\/v1\/commands$/, /^\/v1\/commands\/\d/].map(count), [size, size, size]);
  }
  assert.equal(daemon.displays.size, sizes.length, "the plans of one action share a survey, and those of the next do not");
});
