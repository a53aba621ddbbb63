// Expiry, proof, templates and the backups of operators, against a stub of the API.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { after, before, beforeEach, test } from "node:test";
import type { Page } from "playwright-core";
import type { Policy } from "../src/api/types.ts";
import { act, button, confirm, enter, fill, inspect, open, row, section, serve, stopAll, visit } from "./harness.ts";
import { command, GiB, guest, host, snapshot, StubDaemon, volume } from "./stub.ts";

const directory = mkdtempSync("/tmp/virtlvm-web.");
const daemon = new StubDaemon(`${directory}/virtlvm.sock`);
let page: Page;

before(async () => {
  daemon.respond({});
  await daemon.start();
  page = await open((await serve("cockpit.sh", directory)).url);
});
beforeEach(async () => {
  daemon.queries = {};
  daemon.posted.length = 0;
  await visit(page, "Log");
});
after(async () => {
  await daemon.stop();
  rmSync(directory, { recursive: true });
  await stopAll();
});

const day = 86_400;
const inDays = (days: number) => new Date(Date.now() + 1000 * day * days).toISOString();
const guests = (...all: ReturnType<typeof guest>[]) => ({ "/v1/cluster/guests": { host: "kvm-a", guests: all } });
const submitted = () => daemon.posted.map(({ body }) => body);
const dialog = () => page.getByRole("dialog");
const policy: Policy = {
  ...{ name: "daily", dir: "/mnt", guests: ["*"], schedule: "02:00", verify: "monthly", time_zone: "UTC", parallel: 2 },
  ...{ copy_to: "vault:kvm", since: inDays(-9) },
};

test("a snapshot expires, and the old ones of several guests are deleted", async () => {
  daemon.respond({ ...guests(guest("db"), guest("web")), "/v1/snapshots": [{ ...snapshot("patch"), expires: inDays(7.5) }] });
  await visit(page, "Guests", "db");
  await section(page, "Snapshots").getByText("expires in 7 days").waitFor();
  await button(page, "Create snapshot").click();
  await enter(page, { Name: "next", "Expires after": "a week" });
  await dialog().getByText('invalid period "a week"').waitFor();
  await enter(page, { "Expires after": "7d" });
  await confirm(page, "Create snapshot");
  await visit(page, "Guests");
  await page.getByLabel("Select all").check();
  await act(page, "Delete old snapshots", { "Older than": "30d" }, "2 guests");
  assert.deepEqual(submitted(), [
    { kind: "snapshot.create", args: { guest: "db", name: "next", description: "", expires_in: 7 * day } },
    ...["db", "web"].map((name) => ({ kind: "snapshot.prune", args: { guest: name, older_than: 30 * day } })),
  ]);
});

test("the backups of a deleted guest are marked, and deleted by its UUID in each location", async () => {
  const backup = { id: "1", guest: "old", uuid: "uuid-1", created: inDays(-5), size: GiB };
  const backups = [{ ...backup, guest_deleted: inDays(-4), expires: inDays(26.5) }];
  daemon.respond({ "/v1/backup/policies": [policy], "/v1/backups": [{ host: "kvm-b", dir: "/mnt", backups }] });
  await visit(page, "Backups");
  await row(page, "old").getByText("guest deleted").waitFor();
  await visit(page, "Backups", "old");
  await page.getByText("expires in 26 days").waitFor();
  await act(page, "Delete all backups", {}, "old");
  await act(page, "Delete all backups", { Location: "vault:kvm (off-site)" }, "old");
  assert.deepEqual(submitted(), [
    { kind: "backup.delete", executor: "kvm-b", args: { guest: "uuid-1", all: true, dir: "/mnt" } },
    { kind: "backup.delete", args: { guest: "uuid-1", all: true, remote: "vault:kvm" } },
  ]);
});

test("a policy gets its new settings, and an off-site copy is booted", async () => {
  const copy = { remote: "vault:kvm", state: "ok", latest: inDays(-1) } as const;
  daemon.respond({ "/v1/backup/policies": [policy], "/v1/backup/status": [{ guest: "db", uuid: "db", state: "ok", copy }] });
  await visit(page, "Backups");
  await button(page, "Edit").click();
  await button(page, "More options").click();
  await enter(page, { "Keep for deleted guests": "30d", "Off-site boot test": "weekly", "Backups by operators": "2" });
  await confirm(page, "Edit");
  await act(row(page, "db"), "Test");
  assert.deepEqual(submitted(), [
    { kind: "backup.policy-set", args: { name: "daily", keep_deleted: 30 * day, test_remote: "weekly", operator_backups: 2 } },
    { kind: "backup.test", args: { guest: "db", remote: "vault:kvm" } },
  ]);
});

test("a directory has its space by policy and guest, and one without figures does not look empty", async () => {
  const shares = {
    policies: [{ policy: "daily", used: 80 * GiB, next_run: 4 * GiB }],
    guests: [{ guest: "old", uuid: "1", backups: 3, used: 20 * GiB, deleted: inDays(-4) }],
  };
  daemon.respond({
    "/v1/backup/space": [
      { dir: "/mnt", size: 100 * GiB, free: 10 * GiB, used: 90 * GiB, low: true, measured: inDays(0), ...shares },
      { dir: "/far", size: 0, free: 0, used: 0, policies: [], guests: [], problem: "it is not mounted" },
    ],
  });
  await visit(page, "Backups");
  const near = page.getByRole("group", { name: "/mnt" });
  await button(near, "By guest").click();
  await near.getByRole("link", { name: "old" }).waitFor();
  assert.match(
    await near.innerText(),
    /three runs.*10 GiB of 100 GiB.*daily: 80 GiB, and about 4 GiB.*old\s+deleted\s+3\s+20 GiB/s,
  );
  assert.match(await page.getByRole("group", { name: "/far" }).innerText(), /not mounted\s+Free\s+unknown\s*$/);
  await inspect(page, "backup-space");
});

test("one row proves a guest's backups, and only on request", async () => {
  daemon.respond({});
  const time = inDays(-3.5);
  const copies = [{ remote: "vault:kvm", latest: time, encryption: "remote" as const }];
  const db = { guest: "db", uuid: "db", state: "ok", proof: { latest: time, verified: time, booted: time, copies } } as const;
  const uncovered = { state: "no policy" } as const;
  const asked: (string | null)[] = [];
  daemon.queries["/v1/backup/status"] = (parameters) => {
    if (!parameters.has("proof")) return [];
    asked.push(parameters.get("require"));
    return [
      { ...db, policy: "daily" },
      { ...db, policy: "weekly" },
      { ...uncovered, guest: "lab", uuid: "lab", proof: { left_out_by: ["daily"], unmet: ["it has no backup"] } },
      { ...uncovered, guest: "web", uuid: "web", proof: { unknown: ["kvm-b does not answer"], unmet: ["its age is unknown"] } },
    ];
  };
  await visit(page, "Backups");
  const proof = section(page, "Proof");
  await proof.getByLabel("Requirement").fill("age=7d,encrypted");
  await button(proof, "Show proof").click();
  await proof.getByText("1 of 3 guests meet the requirement").waitFor();
  assert.match(await row(page, "db").innerText(), /daily, weekly(\s+3 days ago){4}\s+by the remote/);
  assert.match(await row(page, "lab").innerText(), /left out by daily(\s+never){4}.*it has no backup/s);
  assert.match(await row(page, "web").innerText(), /none(\s+unknown){4}/);
  assert.equal(await proof.locator(".scrolls").evaluate((table) => table.scrollWidth - table.clientWidth), 0);
  assert.deepEqual(asked, ["age=7d,encrypted"]);
  await inspect(page, "proof");
});

test("a template is replaced under its name, which only its current image has for new guests", async () => {
  const template = { template: true, template_name: "vg/linux", purpose: "template" } as const;
  const linked = { name: "vg/linux", volume: "vg/linux", replaced: true };
  daemon.respond({
    ...guests(guest("db")),
    "/v1/volumes": [volume("vg/linux", { ...template, replaced: true, users: ["db"] }), volume("vg/linux-2", template)],
    "/v1/cluster/resources": [
      { name: "db", uuid: "db", drives: [{ target: "vda", device: "disk", source: "vg/db-vda", template: linked }] },
    ],
  });
  await visit(page, "Volumes");
  const templates = section(page, "Templates");
  await act(templates, "Replace", { File: "/tmp/new.qcow2" });
  assert.match(await templates.innerText(), /vg\/linux\s+current\s+vg\/linux-2.*vg\/linux\s+replaced\s+vg\/linux\s.*db/s);
  assert.deepEqual(submitted(), [
    { kind: "volume.import", args: { source: "/tmp/new.qcow2", volume: "vg/linux", thin: true, template: true, replace: true } },
  ]);
  await inspect(page, "templates");

  await templates.getByRole("link", { name: "db" }).click();
  await page.getByText("linked to an earlier image of template vg/linux").waitFor();
  await visit(page, "Guests");
  await button(page, "Create guest").click();
  await fill(page, { Source: "Template" });
  assert.equal(await dialog().getByRole("combobox", { name: "Template" }).textContent(), "Selectvg/linux");
});

test("a migration needs no destination", async () => {
  daemon.respond({ ...guests(guest("db")), "/v1/hosts": [host("kvm-a"), host("kvm-b")] });
  await visit(page, "Guests");
  await act(page, "Migrate", {});
  await act(page, "Migrate", { Destination: "kvm-b" });
  assert.deepEqual(submitted(), [
    { kind: "guest.migrate", args: { guest: "db", persistent: true, undefine_source: true } },
    { kind: "guest.move", args: { guest: "db", to_host: "kvm-b" } },
  ]);
});

test("an operator takes and lists the backups of a guest, and names nothing else", async () => {
  const granted = {
    name: "db",
    uuid: "db",
    role: "operator" as const,
    commands: ["backup.create", "backup.list"],
    max_snapshots: 0,
  };
  const backups = [{ id: "1", guest: "db", created: inDays(0), size: GiB, operator_policy: "daily" }];
  daemon.respond({
    ...guests(guest("db")),
    "/v1/access": { level: "delegate", grants: [], guests: [granted] },
    "/v1/commands/{id}": command({ finished: inDays(0), answer: { backups } }),
  });
  await page.getByRole("link", { name: "Overview" }).waitFor({ state: "detached" });
  await visit(page, "Guests", "db");
  await act(page, "Back up");
  await button(page, "List backups").click();
  await row(page, "an operator").getByText("1 GiB").waitFor();
  assert.deepEqual(submitted(), [
    { kind: "backup.create", args: { guest: "db" } },
    { kind: "backup.list", args: { guest: "db", dir: "" } },
  ]);
});
