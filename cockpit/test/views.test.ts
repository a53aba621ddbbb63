// What the views and dialogs show in a window of 1,280 px, against a stub of the API.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { after, before, beforeEach, test } from "node:test";
import type { Locator, Page } from "playwright-core";
import type { Schemas } from "../src/api/types.ts";
import { act, button, confirm, enter, fill, inspect, open, row, section, serve, stopAll, visit } from "./harness.ts";
import { GiB, guest, host, snapshot, status, StubDaemon, volume } from "./stub.ts";

const directory = mkdtempSync("/tmp/virtlvm-web.");
const daemon = new StubDaemon(`${directory}/virtlvm.sock`);
let page: Page;

before(async () => {
  daemon.respond({});
  await daemon.start();
  page = await open((await serve("cockpit.sh", directory)).url);
});
beforeEach(async () => {
  daemon.plan = () => ({});
  daemon.queries = {};
  daemon.posted.length = 0;
  await visit(page, "Commands");
});
after(async () => {
  await daemon.stop();
  rmSync(directory, { recursive: true });
  await stopAll();
});

const guests = (...all: ReturnType<typeof guest>[]) => ({ "/v1/cluster/guests": { host: "kvm-a", guests: all } });
const stopped = (name: string) => guest(name, { state: "shut off", host: undefined });
const submitted = () => daemon.posted.map(({ body }) => body);
const dialog = () => page.getByRole("dialog");
const names = () => page.locator("tbody .name a").allInnerTexts();
const headings = (table: Locator) => table.getByRole("columnheader").allInnerTexts();
const overflow = (parent: Locator) => parent.locator(".scrolls").evaluate((table) => table.scrollWidth - table.clientWidth);

test("a finding of the checks has its time, repeats no alarm, and ends with the alarms", async () => {
  const finding = (check: string, ...hosts: string[]) =>
    ({ key: `check/${check}`, kind: "check", severity: "warning", title: `finding ${check}`, hosts }) as const;
  const raised = { kind: "check", severity: "critical", silenced_until: "2030-01-01T00:00:00Z" } as const;
  daemon.respond({
    "/v1/alarms": [{ ...raised, key: "check/kvm-a/virtlvm.space", title: "the directory is missing" }],
    "/v1/check/alarms": [
      finding("virtlvm.space", "kvm-a"),
      finding("virtlvm.problems", "kvm-a"),
      finding("lvm.version", "kvm-b"),
    ],
  });
  await visit(page, "Overview");
  const alarms = section(page, "Alarms");
  await alarms.getByText(/Found by the check of .*\d:\d\d.*Reported by kvm-b/).waitFor();
  assert.deepEqual((await alarms.innerText()).match(/finding \S+|the directory is missing/g), [
    "finding lvm.version",
    "the directory is missing",
  ]);
  daemon.respond({});
  await alarms.getByText("No alarms").waitFor();
});

/** Lets each guest keep a number of its processors busy. The result changes those numbers. */
function simulateLoad(initial: Record<string, { cpus: number; busy: number }>) {
  const rates = new Map(Object.entries(initial));
  const totals = new Map<string, number>();
  let seconds = 0;
  daemon.queries["/v1/cluster/load"] = () => {
    seconds++;
    const traffic = { in: 400_000_000 * seconds, out: 400_000_000 * seconds };
    const counters = [...rates].map(([name, { cpus, busy }]): [string, Schemas["LoadCounters"]] => {
      totals.set(name, (totals.get(name) ?? 0) + 1000 * busy);
      return [name, { name, epoch: "1", cpus, cpu: totals.get(name), memory: 100.5 * GiB, disk: traffic, network: traffic }];
    });
    return [{ host: "kvm-a", time: new Date(1000 * seconds).toISOString(), guests: Object.fromEntries(counters) }];
  };
  return rates;
}

test("the load ranks by processors, fits the window, and holds still under the pointer", async () => {
  const idle = Array.from({ length: 10 }, (_, i) => guest(`application-server-${i}`, { tags: ["production", "web"] }));
  daemon.respond(guests(guest("small"), guest("big"), ...idle));
  const rates = simulateLoad({ small: { cpus: 1, busy: 0.9 }, big: { cpus: 16, busy: 4 } });
  await visit(page, "Guests");
  await button(page, "Load").click();
  await page.getByText("100% is one processor").waitFor();
  await row(page, "big").getByText("400%", { exact: true }).waitFor();
  await button(page, "CPU").click();
  assert.deepEqual((await names()).slice(0, 2), ["big", "small"]);
  assert.equal(await overflow(section(page, "Guests")), 0);
  const tenth = await page.locator("tbody tr").nth(9).boundingBox();
  assert.ok(tenth && tenth.y + tenth.height <= 720, `the tenth row is at ${JSON.stringify(tenth)}`);
  await inspect(page, "load");

  await row(page, "big").hover();
  rates.set("big", { cpus: 16, busy: 0.1 });
  await row(page, "big").getByText("10%", { exact: true }).waitFor();
  assert.deepEqual((await names()).slice(0, 2), ["big", "small"]);
  await page.mouse.move(0, 0);
  await page.locator("tbody tr:first-child", { hasText: "small" }).waitFor();

  await page.setViewportSize({ width: 500, height: 720 });
  await page.locator(".scrolls").evaluate((table) => table.scrollBy(1000, 0));
  const name = await page.getByRole("link", { name: "big" }).boundingBox();
  await page.setViewportSize({ width: 1280, height: 720 });
  assert.ok(name && name.x >= 0, "the name has scrolled out of view");
});

test("Back restores the view, the sorting and the search", async () => {
  daemon.respond(guests(guest("web1"), guest("web2"), guest("db")));
  await visit(page, "Guests");
  await button(page, "Load").click();
  await button(page, "IOPS").click();
  await page.getByLabel("Search guests").fill("web");
  await page.getByRole("link", { name: "web2" }).click();
  await section(page, "Snapshots").waitFor();
  await page.goBack();
  await page.getByText("2 rows").waitFor();
  assert.equal(await page.getByLabel("Search guests").inputValue(), "web");
  assert.equal(await page.getByRole("columnheader", { name: "IOPS" }).getAttribute("aria-sort"), "descending");
});

test("a volume names its stopped guest, and sizes are sorted and summed up", async () => {
  daemon.respond({});
  const all = [
    volume("vg/a", { guest: "db", purpose: "disk", target: "vda" }),
    volume("vg/b", { guest: "db", purpose: "snapshot", size: 3 * GiB }),
    volume("vg/c", { purpose: "unattached", size: 2 * GiB }),
  ];
  daemon.queries["/v1/volumes"] = (parameters) => (parameters.has("purposes") ? all : []);
  await visit(page, "Volumes");
  await row(page, "vg/a").getByRole("link", { name: "db" }).waitFor();
  assert.match(await row(page, "vg/a").innerText(), /db vda.*no host/s);
  await button(page, "Allocated").click();
  assert.deepEqual(await names(), ["vg/b", "vg/c", "vg/a"]);
  assert.equal(await overflow(section(page, "Volumes")), 0);
  await visit(page, "Storage");
  assert.match(await row(page, "db").innerText(), /db\s+1 GiB\s+3 GiB\s+0 B\s+4 GiB/);
});

test("a guest's page undoes a restore, and reverts it while it runs", async () => {
  daemon.respond({ ...guests(guest("db")), "/v1/snapshots": [snapshot("good")] });
  await visit(page, "Guests", "db");
  await act(page, "Revert", undefined, "db");
  await act(page, "Undo restore", undefined, "db");
  assert.deepEqual(submitted(), [
    { kind: "snapshot.rollback", args: { guest: "db", name: "good", start: true } },
    { kind: "backup.undo", args: { guest: "db" } },
  ]);
});

test("a host that is down is not offered", async () => {
  const down = [host("kvm-b", { state: "dead", daemon: undefined }), host("kvm-c", { state: "fail" })];
  daemon.respond({ ...guests(guest("db"), stopped("web")), "/v1/hosts": [host("kvm-a"), ...down] });
  await visit(page, "Guests");
  await button(row(page, "web"), "Start").click();
  assert.equal(await dialog().getByRole("combobox").textContent(), "Automatickvm-a");
  await page.keyboard.press("Escape");
  await button(row(page, "db"), "Migrate").click();
  assert.equal(await dialog().getByRole("combobox").inputValue(), "");
  assert.doesNotMatch((await dialog().getByRole("combobox").textContent()) ?? "", /kvm/);
});

test("a disk that is larger than its volume group gets a warning", async () => {
  const vg = { uuid: "vg", in_scope: true, lock_type: "sanlock", lockspace: "started", held: 0, volumes: 9, overcommit: 1 };
  const group = (name: string, size: number) => ({ ...vg, name, size, free: size / 2, reserve: 0 });
  daemon.respond({
    ...guests(guest("db")),
    "/v1/cluster/resources": [{ name: "db", uuid: "db", drives: [] }],
    "/v1/status": status({ vgs: [group("vg", 64 * GiB), group("huge", 1024 ** 5)] }),
  });
  daemon.plan = () => ({ targets: ["db", "vg/db-vdb"] });
  await visit(page, "Guests", "db");
  await button(page, "Add disk").click();
  await enter(page, { Size: "100T" });
  await dialog().getByText("100 TiB is more than all of volume group vg, which has 64 GiB").waitFor();
});

test("an edit of a webhook cannot drop the credentials of its proxy unnoticed", async () => {
  daemon.respond({
    "/v1/notify": [{ name: "chat", type: "webhook", webhook: { url: "https://chat.test", proxy: "http://p:1" } }],
  });
  await visit(page, "Notifications");
  for (const proxy of ["http://ann:secret@p:1", "none"]) {
    await button(row(page, "chat"), "Edit").click();
    await fill(page, { URL: "https://chat.test/hook" });
    assert.ok(await button(dialog(), "Edit").isDisabled());
    await fill(page, { Proxy: proxy });
    await button(dialog(), "Edit").click();
    await button(dialog(), "Done").click();
  }
  const proxies = submitted().map((body) => (body as { webhook: Schemas["WebhookSettings"] }).webhook.proxy);
  assert.deepEqual(proxies, ["http://ann:secret@p:1", undefined]);
});

test("a new policy does not replace one that is created while its dialog is open", async () => {
  daemon.respond({});
  const change = { object: "backup policy daily", property: "schedule", to: "02:00" };
  daemon.plan = () => ({ digest: "new", changes: [change] });
  await visit(page, "Backups");
  await button(page, "Create policy").click();
  await enter(page, { Name: "daily", Directory: "/mnt" });
  await dialog().getByText("Runs on").waitFor();
  daemon.plan = () => ({ digest: "edit", changes: [{ ...change, id: "2027-01-01T00:00:00Z", from: "03:00" }] });
  await button(dialog(), "Create policy").click();
  await dialog().getByText("backup policy daily already exists").waitFor();
  assert.ok(await button(dialog(), "Create policy").isDisabled());
  assert.deepEqual(submitted(), []);
});

test("a plan says each thing once, without empty columns, the record, or broken names", async () => {
  daemon.respond(guests(guest("db")));
  const record = "vg/virtlvm-record-5f0c7b8e";
  const row = (name: string, tier: string, to = "") => ({ volume: name, tier, to, bytes: 0, reason: "" });
  daemon.plan = () => ({
    targets: ["db", record],
    losses: [{ object: "volume vg/old", what: "all its data" }],
    changes: [
      { object: "volume vg/moved", property: "location", to: "new/moved" },
      { object: "guest application-server-12", property: "description", to: "a long text ".repeat(30) },
    ],
    volumes: [row("vg/moved", "full", "new/moved"), row("vg/old", "delete"), row(record, "transfer", "kvm-b")],
  });
  await visit(page, "Guests");
  await button(page, "Shut down").click();
  const object = dialog().getByText("guest application-server-12");
  assert.equal(await object.evaluate((name) => name.getClientRects().length), 1);
  assert.deepEqual(await headings(dialog().getByRole("grid", { name: "changes" })), ["Object", "Property", "To"]);
  assert.deepEqual(await headings(dialog().getByRole("grid", { name: "affected volumes" })), ["Volume", "To", "Data"]);
  assert.deepEqual((await dialog().innerText()).match(/vg\/\S+\b/g), ["vg/old", "vg/moved"]);
});

// It must be the last test, because the page no longer polls afterwards.
test("the view is current when a dialog has finished, without an event or a poll", async () => {
  daemon.respond(guests(guest("db")));
  daemon.queries["/v1/snapshots"] = () => (daemon.posted.length > 0 ? [snapshot("fresh")] : []);
  await page.evaluate("window.setInterval = ((set) => (run, ms) => set(run, ms < 5000 ? ms : 1e9))(window.setInterval)");
  await visit(page, "Guests", "db");
  await page.getByText("No snapshots").waitFor();
  await button(page, "Create snapshot").click();
  await enter(page, { Name: "fresh" });
  await confirm(page, "Create snapshot");
  await section(page, "Snapshots").getByText("fresh").waitFor();
});
