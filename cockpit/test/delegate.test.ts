// The page of a delegate, against a stub of the API that has only the socket which every user can open.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { after, before, test } from "node:test";
import type { Locator, Page } from "playwright-core";
import type { Schemas } from "../src/api/types.ts";
import { act, button, inspect, open, row, section, serve, stopAll, visit } from "./harness.ts";
import { guest, snapshot, StubDaemon } from "./stub.ts";

const directory = mkdtempSync("/tmp/virtlvm-web.");
const daemon = new StubDaemon(`${directory}/virtlvm-ro.sock`);
let page: Page;

const power = ["start", "stop", "reboot", "pause", "resume"].map((verb) => `guest.${verb}`);
const snapshots = ["create", "revert", "rollback", "delete"].map((verb) => `snapshot.${verb}`);
const access: Schemas["Access"] = {
  level: "delegate",
  grants: [
    { group: "red", tag: "web", role: "operator", max_snapshots: 3 },
    { group: "red", tag: "sql", role: "console", max_snapshots: 0 },
  ],
  guests: [
    { name: "db", uuid: "db", role: "console", commands: [], max_snapshots: 0 },
    { name: "web", uuid: "web", role: "operator", commands: [...power, ...snapshots], max_snapshots: 3 },
  ],
};
const entry = { time: new Date().toISOString(), user: "alice", command_id: 7, result: "succeeded" } as const;
const responses = {
  "/v1/access": access,
  "/v1/cluster/guests": { host: "kvm-a", guests: [guest("db"), guest("other"), guest("web")] },
  "/v1/snapshots": [snapshot("installed"), { ...snapshot("mine"), delegated: true }],
  "/v1/log": {
    cursor: 2,
    entries: [
      { ...entry, id: "a", host: "kvm-a", type: "guest.reboot" },
      { ...entry, id: "b", host: "kvm-b", type: "guest.stop" },
    ],
  },
};

const buttonsOf = (parent: Locator) => parent.getByRole("button").allInnerTexts();

before(async () => {
  daemon.respond(responses);
  await daemon.start();
  page = await open((await serve("cockpit.sh", directory)).url);
});
after(async () => {
  await daemon.stop();
  rmSync(directory, { recursive: true });
  await stopAll();
});

test("a delegate gets their guests, with the actions of each role", async () => {
  await row(page, "web").waitFor();
  assert.deepEqual(await page.getByRole("link").allInnerTexts(), ["Guests", "Log", "db", "web"]);
  assert.deepEqual(await buttonsOf(row(page, "db")), ["Console"]);
  assert.deepEqual(await buttonsOf(row(page, "web")), ["Console", "Shut down"]);
  assert.equal(await button(page, "Create guest").count(), 0);
  await page.getByLabel("Select web").check();
  const selected = page.getByRole("group", { name: "Selected guests" });
  assert.deepEqual(await buttonsOf(selected), ["Shut down", "Reboot", "Create snapshot", "Revert"]);
  await inspect(page, "delegate");

  await visit(page, "Guests", "web");
  await section(page, "Snapshots").getByText("mine").waitFor();
  await section(page, "Settings").waitFor();
  const ofSnapshots = ["Create snapshot", "Revert", "Revert", "Delete"];
  assert.deepEqual(await buttonsOf(page.getByRole("main")), [
    "Console",
    "Shut down",
    "Pause",
    "Reboot",
    "Power off",
    ...ofSnapshots,
  ]);
  await act(page, "Reboot");
  assert.deepEqual(daemon.posted.at(-1)?.body, { kind: "guest.reboot", args: { guest: "web" } });
});

test("a delegate opens a console and the history", async () => {
  await visit(page, "Guests");
  const display = daemon.serveDisplay(640);
  await button(row(page, "db"), "Console").click();
  await page.locator("canvas[width='640']").waitFor();
  await button(page, "Close").click();
  (await display).destroy();

  await visit(page, "Log");
  await row(page, "guest.reboot").waitFor();
  assert.deepEqual(await page.getByRole("main").getByRole("link").allInnerTexts(), ["guest.reboot"]);
  await page.getByRole("link", { name: "guest.reboot" }).click();
  await section(page, "Command 7: volume.copy").waitFor();

  await visit(page, "Guests", "web");
  await section(page, "History").getByText("guest.stop").waitFor();
  assert.ok(!daemon.requested.some((path) => path.startsWith("/v1/hosts/history")));
});

test("an address leads a delegate to nothing else, and a revocation reaches the open page", async () => {
  await page.evaluate(() => (location.hash = "#/guests?name=other"));
  await page.getByText("None of your groups has a grant for this guest").waitFor();
  await page.evaluate(() => (location.hash = "#/volumes?name=vg/a"));
  await row(page, "web").waitFor();
  await visit(page, "Guests");
  daemon.respond({ ...responses, "/v1/access": { level: "reader", grants: [], guests: [] } });
  await page.getByText("Read-only").waitFor();
  await row(page, "other").waitFor();
  assert.deepEqual(await buttonsOf(row(page, "web")), []);
});
