// The log, the outages of hosts and the history of guests, against a stub of the API.
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { after, before, beforeEach, test } from "node:test";
import type { Page } from "playwright-core";
import type { LogEntry, Outage, Schemas } from "../src/api/types.ts";
import { mergeLog, newest } from "../src/log.ts";
import { stepsOf } from "../src/outage.ts";
import { button, inspect, open, row, section, serve, stopAll, visit } from "./harness.ts";
import { GiB, guest, host, StubDaemon } from "./stub.ts";

const directory = mkdtempSync("/tmp/virtlvm-web.");
const daemon = new StubDaemon(`${directory}/virtlvm.sock`);
let page: Page;

const markup = "<img src=x onerror=alert(1)>";
const at = (seconds: number) => new Date(Date.UTC(2026, 0, 10, 3) + 1000 * seconds).toISOString();
const ago = (seconds: number) => new Date(Date.now() - 1000 * seconds).toISOString();

const event = (seconds: number, type: string, more: Partial<LogEntry> = {}): LogEntry => ({
  ...{ id: `${type} ${seconds}`, time: at(seconds), type, host: "kvm-a", event: true },
  ...more,
});
const deed = (seconds: number, type: string, more: Partial<LogEntry> = {}) =>
  event(seconds, type, { event: undefined, user: "alice", command_id: 7, result: "succeeded", ...more });

const outage: Outage = {
  ...{ id: "1", host: "kvm-b", type: "host.failed", cause: "storage", summary: "it has lost its storage, and was reset" },
  ...{ began: at(0), noticed: at(80), expired: at(140), booted: at(300), ended: at(330) },
  evidence: ["it stopped renewing its lease in vg, and still answered", "its watchdog reports a reset"],
  figures: [{ time: at(0), load: 41.5, memory: 64 * GiB, available: 0, io_pressure: 97, renewal_age: 70 }],
  lines: [{ time: at(-5), source: "kernel", text: `sd 2:0:0:1: ${markup}; run 'it --now'` }],
  guests: [
    { name: "db", crashed: true, fate: "restarted", on: "kvm-a", time: at(145), down_seconds: 145 },
    { name: markup, crashed: true, fate: "down" },
  ],
};

/** Each version of each entry, in the order of arrival. The cursor is their number. */
let written: LogEntry[] = [];
let gaps: Schemas["LogGap"][] = [];

function answer(parameters: URLSearchParams): Schemas["Log"] {
  const { text = "", after = 0, limit, until, guest } = Object.fromEntries(parameters);
  const current = [...new Map(written.slice(Number(after)).map((entry) => [entry.id, entry])).values()];
  const entries = current
    .filter((entry) =>
      text.split(" ").every((word) => Object.values(entry).some((value) => JSON.stringify([value]).includes(word))),
    )
    .filter((entry) => entry.time <= (until ?? entry.time) && (!guest || entry.guests?.includes(guest)))
    .sort((a, b) => b.time.localeCompare(a.time));
  const more = entries.length > Number(limit);
  return { entries: entries.slice(0, Number(limit)), more, gaps: after ? [] : gaps, cursor: written.length };
}

const requests = () => daemon.requested.filter((path) => path.startsWith("/v1/log"));
const types = () => page.locator(".log td:nth-child(4)").allInnerTexts();

before(async () => {
  daemon.respond({});
  daemon.queries["/v1/log"] = answer;
  await daemon.start();
  page = await open((await serve("cockpit.sh", directory)).url);
});
beforeEach(async () => {
  await visit(page, "Overview");
  daemon.requested.length = 0;
  gaps = [];
  written = [
    deed(-600, "guest.start", { object: "db", guests: ["db"], origin: "sudo", detail: "started db on kvm-b" }),
    event(80, "host.failed", { object: "kvm-b", detail: "kvm-b has failed: it has lost its storage", outage }),
    event(140, "guest.crashed", { object: markup, detail: markup, repeats: 3 }),
    event(145, "guest.restarted", { object: "db", guests: ["db"], detail: "restarted db on kvm-a", down_seconds: 145 }),
  ];
});
after(async () => {
  await daemon.stop();
  rmSync(directory, { recursive: true });
  await stopAll();
});

test("changes replace their entries, and late ones find their place", () => {
  const [first, second, third] = [deed(1, "first"), deed(1, "second"), deed(5, "third")];
  const before = { entries: [third, second, first], cursor: 3 };
  const changes = { entries: [event(3, "late"), { ...first, result: "failed" as const }], cursor: 5 };
  const merged = mergeLog(before, changes);
  assert.deepEqual(merged, { entries: [third, changes.entries[0], second, changes.entries[1]], cursor: 5 });
  assert.deepEqual(newest(merged, 1), { entries: [third], cursor: 5, more: true });
});

test("a silent host that then fails has not returned", () => {
  const silent = { ...outage, type: "host.silent", booted: undefined, expired: undefined, guests: [] };
  assert.equal(stepsOf(silent, { ...outage, began: at(300) }).at(-1)?.text, "Its next outage began after 5 min 30 s");
  assert.equal(stepsOf(silent, { ...outage, began: at(900) }).at(-1)?.text, "kvm-b returned after 5 min 30 s");
});

test("no guest seems to have been restarted before the leases of its host expired", () => {
  const mentionsLeases = (expired: string) => stepsOf({ ...outage, expired }).some(({ text }) => text.includes("leases"));
  assert.deepEqual([at(144), at(146)].map(mentionsLeases), [true, false]);
});

test("the log has events and commands as text, warns of gaps, and follows the changes", async () => {
  gaps = [{ host: "kvm-b", since: at(0), problem: "the host is down" }];
  await visit(page, "Log");
  await page.getByText(/The entries of kvm-b since 10 Jan 2026.* may be missing: the host is down/).waitFor();
  assert.match(await row(page, "guest.restarted").innerText(), /down for 2 min 25 s/);
  assert.match(await row(page, markup).innerText(), /3 times/);
  assert.equal(await page.locator("img").count(), 0);
  await inspect(page, "log");

  written.push(deed(200, "guest.stop", { result: "running" }));
  await row(page, "guest.stop").getByText("running").waitFor();
  written.push(deed(200, "guest.stop", { result: "failed" }));
  await row(page, "guest.stop").getByText("failed").waitFor();
  assert.deepEqual(await types(), ["guest.stop", "guest.restarted", "guest.crashed", "host.failed", "guest.start"]);
  while (!requests().at(-1)?.includes("after=6")) await page.waitForTimeout(50);
  assert.equal(await page.getByText("may be missing").count(), 1);
  gaps = [];
  await page.getByText("may be missing").waitFor({ state: "detached" });

  daemon.respond({ "/v1/audit": { entries: [{ ...deed(0, ""), command: "guest.stop", result: "failed" }] } });
  await row(page, "guest.stop").getByRole("link").click();
  await page
    .getByRole("region")
    .filter({ hasText: /Started by\s*alice/ })
    .waitFor();
});

test("the search, the time and the switch reach entries that are older than those shown", async () => {
  written.push(...Array.from({ length: 1500 }, (_, i) => event(1000 + i, "alarm.raised")));
  await visit(page, "Log");
  await button(page, "Show older entries").click();
  await page.locator(".log tbody tr").nth(199).waitFor();

  await page.getByText("Only what people did").click();
  await row(page, "guest.start").waitFor();
  assert.deepEqual(await types(), ["guest.start"]);
  await page.getByText("Only what people did").click();

  // All keys arrive before any timer can run.
  await page.getByLabel("Search the log").evaluate((input: HTMLInputElement) => {
    input.focus();
    // eslint-disable-next-line @typescript-eslint/no-deprecated -- nothing else types from a script
    for (const key of "lost storage") document.execCommand("insertText", false, key);
  });
  await row(page, "host.failed").waitFor();
  assert.deepEqual(await types(), ["host.failed"]);
  assert.deepEqual([...new Set(requests().flatMap((path) => /text=[^&]*/.exec(path) ?? []))], ["text=lost+storage"]);

  written.push(deed(5000, "guest.stop", { result: "running" }));
  await page.getByLabel("Search the log").fill("running");
  await row(page, "guest.stop").waitFor();
  written.push(deed(5000, "guest.stop"));
  await page.getByText("No matching entries").waitFor();

  await page.getByLabel("Search the log").fill("");
  const local = new Date(Date.parse(at(60)) - 60_000 * new Date(at(60)).getTimezoneOffset()).toISOString().slice(0, 16);
  await page.getByLabel("Until").fill(local);
  await row(page, "host.failed").waitFor();
  assert.deepEqual(await types(), ["host.failed", "guest.start"]);
});

test("an entry leads to the timeline of its outage, and hosts and alarms have their times", async () => {
  daemon.respond({
    "/v1/hosts": [host("kvm-a"), host("kvm-b")],
    "/v1/hosts/history": { booted: ago(3 * 86_400 + 7300), outages: [outage] },
    "/v1/alarms": [{ kind: "guest", severity: "warning", title: "web is paused", since: at(0) }],
  });
  await section(page, "Alarms").getByText("Since 10 Jan 2026").waitFor();
  await visit(page, "Hosts");
  await row(page, "kvm-b").getByText("3 d 2 h").waitFor();
  await page.getByRole("article").waitFor();
  await inspect(page, "hosts-outages");

  await visit(page, "Log");
  await row(page, "host.failed").getByRole("link", { name: "Timeline" }).click();
  await section(page, "kvm-b").getByText("3 d 2 h").waitFor();
  const timeline = page.getByRole("article", { name: "kvm-b failed" });
  await timeline.getByText("Most likely cause: it has lost its storage").waitFor();
  assert.deepEqual(await timeline.locator("ol > li > div > p:first-child").allInnerTexts(), [
    "kvm-b was last known to work",
    `db, ${markup} crashed`,
    "The outage was noticed",
    "The leases of kvm-b had expired",
    "db was restarted on kvm-a after an outage of 2 min 25 s",
    "kvm-b booted",
    "kvm-b returned after 5 min 30 s",
    `${markup} was not restarted`,
  ]);
  assert.deepEqual(await timeline.getByLabel("Evidence").getByRole("listitem").allInnerTexts(), outage.evidence);
  await button(timeline, "Last figures").click();
  await row(page, "0 B of 64 GiB").getByText("97%").waitFor();
  await button(timeline, "Last error lines (1)").click();
  await timeline.getByText(`kernel: sd 2:0:0:1: ${markup}; run 'it --now'`).waitFor();
  assert.equal(await page.locator("img").count(), 0);
  await row(page, "host.failed").waitFor();
  assert.match(requests().at(-1) ?? "", /on=kvm-b/);
  await inspect(page, "outage");
});

test("a guest has its uptime and history, without that of a former namesake", async () => {
  written.push(deed(-900, "guest.delete", { guests: ["db"], uuids: { db: "former" } }));
  daemon.respond({
    "/v1/cluster/guests": { host: "kvm-a", guests: [guest("db")] },
    "/v1/cluster/resources": [{ name: "db", uuid: "db", running_since: ago(7230) }],
  });
  await visit(page, "Guests", "db");
  await section(page, "db").getByText("2 h").waitFor();
  await row(page, "guest.restarted").waitFor();
  assert.deepEqual(await types(), ["guest.restarted", "guest.start"]);
  await inspect(page, "guest-history");
});

test("a user who may not read the history does not ask for it", async (t) => {
  mkdirSync(`${directory}/reader`);
  const readOnly = new StubDaemon(`${directory}/reader/virtlvm-ro.sock`);
  readOnly.respond({
    "/v1/access": { level: "reader", grants: [], guests: [] },
    "/v1/cluster/guests": { host: "kvm-a", guests: [guest("db")] },
  });
  await readOnly.start();
  t.after(() => readOnly.stop());
  const reader = await open((await serve("cockpit.sh", `${directory}/reader`)).url);
  for (const [view, name, withheld] of [
    ["Log", undefined, "Log"],
    ["Hosts", undefined, "Outages"],
    ["Hosts", "kvm-a", "History"],
    ["Guests", "db", "History"],
  ] as const) {
    await visit(reader, view, name);
    await section(reader, withheld).getByText("Only root and the group virtlvm may read this history").waitFor();
    assert.equal(await reader.getByText("Cannot load").count(), 0);
  }
  assert.deepEqual(
    readOnly.requested.filter((path) => /log|history|audit/.test(path)),
    [],
  );
  await reader.close();
});
