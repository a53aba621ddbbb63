// The page against a stub of the API.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import type { Schemas } from "../src/api/types.ts";
import { act, button, confirm, enter, fill, inspect, open, row, section, send, serve, stopAll, visit } from "./harness.ts";
import { capacity, command, GiB, guest, ha, host, lock, snapshot, status, StubDaemon, volume } from "./stub.ts";

const directory = mkdtempSync("/tmp/virtlvm-web.");
const daemon = new StubDaemon(`${directory}/virtlvm.sock`);
let page: Page;

before(async () => {
  daemon.respond({});
  await daemon.start();
  page = await open((await serve("cockpit.sh", directory)).url);
});
after(async () => {
  await daemon.stop();
  rmSync(directory, { recursive: true });
  await stopAll();
});

const guests = (...all: ReturnType<typeof guest>[]) => ({ "/v1/cluster/guests": { host: "kvm-a", guests: all } });
const submitted = () => daemon.posted.at(-1)?.body;

test("an empty cluster, and a daemon that stops and returns", async () => {
  await page.getByText("No alarms").waitFor();
  await visit(page, "Guests");
  await page.getByText("No guests").waitFor();
  await inspect(page, "empty");
  await daemon.stop();
  await page.getByText("virtlvmd is not responding").waitFor();
  await inspect(page, "daemon-down");
  daemon.respond(guests(guest("vm1")));
  await daemon.start();
  await row(page, "vm1").waitFor();
});

test("a daemon that hangs is reported, and its data is hidden", async () => {
  daemon.hangs = true;
  await page.getByText(/no response on .* within/).waitFor();
  assert.equal(await page.getByRole("row").count(), 0);
  daemon.hangs = false;
  await row(page, "vm1").waitFor();
});

test("a failing host counts down, and an overcommitted volume group says so", async () => {
  const vg = { name: "vg", uuid: "vg", in_scope: true, lock_type: "sanlock", lockspace: "started", held: 0, volumes: 9 };
  daemon.respond({
    "/v1/hosts": [host("kvm-a"), host("kvm-b", { state: "fail", free_in: 50, daemon: undefined, exclusive: -1 })],
    "/v1/alarms": [{ kind: "host", severity: "critical", title: "kvm-b has stopped renewing its leases", remedy: "Wait." }],
    "/v1/status": status({ vgs: [{ ...vg, size: 100 * GiB, free: 30 * GiB, reserve: 5 * GiB, overcommit: 1.8 }] }),
  });
  await visit(page, "Overview");
  await section(page, "Alarms").getByText("kvm-b has stopped renewing its leases").waitFor();
  await row(page, "kvm-b")
    .getByText(/Leases expire in \d+ s/)
    .waitFor();
  await page.getByText("Overcommitted: 180%").waitFor();
  await inspect(page, "countdown");
});

test("the overview leads to the guests at risk, and what is unknown does not look safe", async () => {
  const now = new Date().toISOString();
  const tested = { state: "ok", last_success: now, last_tested: now, last_booted: now, dir: "/mnt" } as const;
  const db = guest("db", { ha: ha("protected") });
  const safe = {
    ...guests(db),
    "/v1/hosts": [host("kvm-a"), host("kvm-b")],
    "/v1/cluster/capacity": [capacity("kvm-a", "possible"), capacity("kvm-b", "no HA guests")],
    "/v1/backup/status": [{ guest: "db", uuid: "db", ...tested }],
    "/v1/backups": [{ host: "kvm-a", dir: "/mnt", backups: [{ id: "1", guest: "db", uuid: "db", created: now, size: 1 }] }],
  };
  const safety = section(page, "Safety");
  const tile = (name: string) => safety.getByRole("group", { name, exact: true });
  const all = (verdict: string) => safety.getByText(`${verdict}:`, { exact: true }).nth(4).waitFor();
  daemon.respond(safe);
  await all("safe");
  await inspect(page, "safe");

  daemon.respond({
    "/v1/cluster/guests": { host: "kvm-a", guests: [db], unreachable: ["kvm-b"] },
    "/v1/cluster/capacity": undefined,
    "/v1/backup/status": undefined,
    "/v1/backups": undefined,
  });
  await all("unknown");
  await inspect(page, "unknown");

  daemon.respond({
    ...safe,
    ...guests(db, guest("web", { state: "paused" })),
    "/v1/backup/status": [...safe["/v1/backup/status"], { guest: "web", uuid: "web", state: "no policy" }],
    "/v1/cluster/capacity": [capacity("kvm-a", "incomplete"), capacity("kvm-b", "no HA guests")],
  });
  await all("unsafe");
  for (const [name, link, concerned] of [
    ["Running", "1 down or paused", "web"],
    ["Without a recent backup", "1 guest", "web"],
    ["Survives a host failure", "No", "db"],
  ] as const) {
    await visit(page, "Overview");
    await tile(name).getByRole("link", { name: link, exact: true }).click();
    await page.getByText("1 row").waitFor();
    await row(page, concerned).waitFor();
  }
});

test("notification targets are set, tested and deleted, and an alarm is silenced", async () => {
  const until = "2030-01-01T00:00:00Z";
  const mail = { server: "smtp.example.org", from: "kvm@example.org", to: ["ops@example.org"], user: "kvm" };
  daemon.respond({
    "/v1/notify": [
      { name: "ops", type: "mail", mail, heartbeat_seconds: 86_400, last_sent: new Date().toISOString(), last_sender: "kvm-a" },
      { name: "chat", type: "webhook", webhook: { url: "https://example.org", headers: { Token: "" } }, problem: "status 500" },
    ],
    "/v1/alarms": [
      { key: "vg/full", kind: "problem", severity: "critical", title: "vg is full", silenced_until: until },
      { key: "host/kvm-b", kind: "host", severity: "warning", title: "kvm-b is unreachable", hosts: ["kvm-a"] },
    ],
    "/v1/alarms/silences": [{ key: "vg/full", until }],
  });
  daemon.posted.length = 0;
  await visit(page, "Overview");
  await page.getByText("Silenced until 1 Jan 2030").waitFor();
  await inspect(page, "silenced");
  await send(page, "Silence", { Duration: "2h" });
  await visit(page, "Notifications");
  await row(page, "chat").getByText("status 500").waitFor();
  await inspect(page, "notifications");
  await send(page, "Unsilence");
  const dialog = page.getByRole("dialog");
  await button(row(page, "ops"), "Edit").click();
  assert.ok(await button(dialog, "Edit").isDisabled(), "the password would be lost");
  await fill(page, { Password: " secret " });
  assert.equal(await page.getByLabel("Password").getAttribute("type"), "password");
  await inspect(page, "target");
  await button(dialog, "Edit").click();
  await dialog.getByText("kvm-b receives the change when it can be reached").waitFor();
  await button(dialog, "Done").click();

  await button(page, "Add webhook target").click();
  await fill(page, { Name: "chat", URL: "https://example.org/hook", Headers: "Token: 1" });
  await button(dialog, "Add webhook target").click();
  await dialog.getByText("target chat already exists").waitFor();
  await fill(page, { Name: "pager" });
  await button(dialog, "Add webhook target").click();
  await button(dialog, "Done").click();
  assert.match(await send(row(page, "chat"), "Test"), /Delivered from kvm-a.*Not delivered from kvm-b\s+connection refused/s);
  await send(row(page, "chat"), "Delete");
  assert.deepEqual(
    daemon.posted.map(({ path, body }) => [path, body]),
    [
      ["/v1/alarms/silence", { key: "host/kvm-b", seconds: 7200 }],
      ["/v1/alarms/unsilence", { key: "vg/full" }],
      [
        "/v1/notify/set",
        { name: "ops", mail: { ...mail, security: "starttls", password: " secret " }, heartbeat_seconds: 86_400 },
      ],
      ["/v1/notify/set", { name: "pager", webhook: { url: "https://example.org/hook", headers: { Token: "1" } } }],
      ["/v1/notify/test", { name: "chat" }],
      ["/v1/notify/delete", { name: "chat" }],
    ],
  );
});

test("the theme follows the system and Cockpit's setting", async () => {
  const dark = page.locator("html.pf-v6-theme-dark");
  await page.emulateMedia({ colorScheme: "dark" });
  await dark.waitFor();
  await page.evaluate(() => {
    localStorage.setItem("shell:style", "light");
    dispatchEvent(new Event("storage"));
  });
  await dark.waitFor({ state: "detached" });
  await page.evaluate(() => localStorage.clear());
  await page.emulateMedia({ colorScheme: "light" });
});

test("a record is listed only if it needs attention", async () => {
  const tags = ["virtlvm.record=1"];
  daemon.respond({ "/v1/volumes": [volume("vg/quiet", { tags }), volume("vg/noted", { tags, note: "retained, not in use" })] });
  await visit(page, "Volumes");
  await row(page, "vg/noted").waitFor();
  assert.equal(await row(page, "vg/quiet").count(), 0);
});

test("unknown holders are not shown as free, and a failed listing hides old data", async () => {
  daemon.respond({ "/v1/volumes": [volume("vg/a"), volume("vg/b", { known: "unknown" })] });
  await visit(page, "Volumes");
  await row(page, "vg/a").getByText("no host").waitFor();
  assert.doesNotMatch(await row(page, "vg/b").innerText(), /no host/);
  daemon.respond({ "/v1/volumes": undefined });
  await page.getByText("Cannot load the volumes").waitFor();
  assert.equal(await page.getByRole("row").count(), 0);
});

test("a chain is a tree, and a volume is resized", async () => {
  const overlay = (name: string, backing: string) => volume(name, { backing, format: "qcow2", thin: true });
  const all = [volume("vg/base"), overlay("vg/a", "vg/base"), overlay("vg/top", "vg/a"), overlay("vg/b", "vg/base")];
  daemon.respond({ "/v1/volumes": [...all, volume("vg/other")], "/v1/volumes/show": all[1] });
  await visit(page, "Volumes", "vg/a");
  const chain = section(page, "Backing chain");
  await chain.locator("li li li").getByText("vg/top").waitFor();
  assert.equal(await chain.getByRole("listitem").count(), all.length);
  await inspect(page, "volume");
  await button(page, "Resize").click();
  await page.getByLabel("New size").fill("1.5G");
  await page.keyboard.press("Enter");
  await confirm(page, "Resize");
  assert.deepEqual(submitted(), { kind: "volume.resize", args: { volume: "vg/a", size: 1.5 * GiB, no_zero: false } });
});

test("snapshots are a tree, and a revert needs the guest's name", async () => {
  const tree = [snapshot("installed"), snapshot("upgraded", "installed"), snapshot("patched", "installed", true)];
  daemon.respond({ ...guests(guest("vm1", { state: "shut off", host: undefined })), "/v1/snapshots": tree });
  await visit(page, "Guests", "vm1");
  const upgraded = section(page, "Snapshots").locator("li li", { hasText: "upgraded" });
  await upgraded.waitFor();
  await inspect(page, "snapshots");
  await button(upgraded, "Revert").click();
  await page.getByLabel("Type vm1 to confirm").fill("vm1");
  await confirm(page, "Revert");
  assert.deepEqual(submitted(), { kind: "snapshot.revert", args: { guest: "vm1", name: "upgraded" } });
});

test("a submission whose response is lost is repeated with the same key", async () => {
  daemon.respond(guests(guest("vm1")));
  await visit(page, "Guests", "vm1");
  await button(page, "Enable HA").click();
  await enter(page);
  daemon.lose = 1;
  const dialog = page.getByRole("dialog");
  await button(dialog, "Enable HA").click();
  await dialog.getByRole("alert").waitFor();
  await button(dialog, "Enable HA").click();
  await dialog.getByText("The command succeeded").waitFor();
  const [earlier, lost, repeated] = daemon.posted.slice(-3);
  assert.deepEqual(repeated, lost);
  assert.notEqual(repeated?.key, earlier?.key);
});

test("another host's command shows its progress and can be cancelled", async () => {
  const progress = { done: GiB, total: 4 * GiB, phase: "copying", speed: GiB / 8, left: 24 };
  daemon.respond({
    "/v1/cluster/commands": [
      { host: "kvm-a", commands: [command({ state: "RECONCILED", error: "the host rebooted" })] },
      { host: "kvm-b", commands: [command({ state: "PROCESSING_IN_BACKEND", progress })] },
      { host: "kvm-c", commands: [], problem: "timeout" },
    ],
  });
  await visit(page, "Commands");
  await button(page, "All commands").click();
  assert.equal(await row(page, "kvm-b").getByRole("progressbar").getAttribute("aria-valuenow"), "25");
  await page.getByText("Cannot list the commands of kvm-c").waitFor();
  await row(page, "kvm-a").getByText("failed").waitFor();
  await inspect(page, "progress");
  await button(page, "Cancel command").click();
  await button(page, "Cancelling").waitFor();
  while (daemon.posted.at(-1)?.path === "/v1/commands") await page.waitForTimeout(50);
  assert.equal(daemon.posted.at(-1)?.path, "/v1/commands/7/cancel?host=kvm-b");
});

test("storage shows the paths of each host, and is extended, grown, reduced, evacuated and compacted", async () => {
  const lun = (wwid: string, state: string) => ({
    ...{ wwid, uuid: wwid, size: 100 * GiB, used: 40 * GiB },
    hosts: ["kvm-a", "kvm-b"].map((name, i) => ({
      host: name,
      device: `/dev/mapper/${wwid}`,
      paths: [
        { device: "/dev/sdb", size: 100 * GiB, state: "running" },
        { device: "/dev/sdc", size: 100 * GiB, state: i ? state : "running" },
      ],
    })),
  });
  const group = (name: string, volumes: number) => ({
    name,
    uuid: name,
    lock_type: "sanlock",
    volumes,
    size: 200 * GiB,
    free: 120 * GiB,
  });
  const vgs = [
    { ...group("old", 3), luns: [{ ...lun("36001", "running"), leases: true }, lun("36002", "offline")] },
    { ...group("new", 0), luns: [], evacuating: true },
  ];
  const responses = {
    ...guests(guest("vm1")),
    "/v1/cluster/resources": [{ name: "vm1", uuid: "vm1", drives: [{ target: "vda", device: "disk", source: "new/a" }] }],
    "/v1/vgs": vgs,
    "/v1/status": status({
      vgs: vgs.map((vg) => ({ ...vg, in_scope: true, lockspace: "started", held: 0, reserve: 0, overcommit: 0.4 })),
    }),
    "/v1/space": [
      {
        ...{ vg: "old", size: 200 * GiB, free: 120 * GiB, reserve: 0, disks: 50 * GiB, snapshots: 0, templates: 0 },
        ...{ leftovers: 30 * GiB, unattached: 0, other: 0 },
        gains: [
          { kind: "prune" as const, bytes: 30 * GiB, what: "deleting 2 leftovers", command: "virtlvm volume prune --vg old" },
          {
            kind: "compact" as const,
            bytes: 3 * GiB,
            volume: "old/a",
            what: "compacting old/a",
            command: "virtlvm volume compact old/a",
          },
          {
            kind: "delete" as const,
            bytes: GiB,
            volume: "old/b",
            what: "unattached volume",
            command: "virtlvm volume delete old/b",
          },
        ],
      },
    ],
  };
  daemon.respond(responses);
  await visit(page, "Storage");
  await row(page, "36002").getByText("offline").waitFor();
  await row(page, "compacting old/a").getByText("3 GiB").waitFor();
  await row(page, "1 GiB").getByText("old/b: unattached volume").waitFor();
  await inspect(page, "multipath");
  daemon.posted.length = 0;
  await act(page, "Create volume group", { Name: "third", LUN: "36004" });
  await act(section(page, "old"), "Extend", { LUN: "36003" });
  await act(section(page, "old"), "Grow");
  await act(section(page, "old"), "Remove");
  await button(page, "Evacuate").click();
  assert.equal(await page.getByLabel("Destination").textContent(), "None available");
  await visit(page, "Guests", "vm1");
  await button(page, "Add disk").click();
  assert.equal(await page.getByRole("combobox", { name: "Volume group" }).textContent(), "Automaticold");
  await visit(page, "Storage");
  await act(page, "Reopen");
  daemon.respond({ ...responses, "/v1/vgs": vgs.map((vg) => ({ ...vg, evacuating: false })) });
  await act(page, "Evacuate", { Destination: "new" }, "old");
  await act(section(page, "new"), "Remove", undefined, "new");
  await act(page, "Compact");
  await act(page, "Prune", undefined, "old");
  await visit(page, "Guests", "vm1");
  await act(page, "Move disks", { Destination: "new" });
  assert.deepEqual(
    daemon.posted.map(({ body }) => body),
    [
      { kind: "vg.create", args: { vg: "third", device: "36004" } },
      { kind: "vg.extend", args: { vg: "old", device: "36003" } },
      { kind: "vg.grow", args: { vg: "old" } },
      { kind: "vg.reduce", args: { vg: "old", device: "36002" } },
      { kind: "vg.evacuate", args: { vg: "new", reopen: true } },
      { kind: "vg.evacuate", args: { vg: "old", to_vg: "new" } },
      { kind: "vg.remove", args: { vg: "new" } },
      { kind: "volume.compact", args: { volume: "old/a" } },
      { kind: "volume.prune", args: { vg: "old" } },
      { kind: "guest.move", args: { guest: "vm1", to_vg: "new" } },
    ],
  );
});

test("a host that the others cannot replace says why, and the cluster is drained, stopped and started", async () => {
  daemon.respond({
    "/v1/hosts": [host("kvm-a"), host("kvm-b", { daemon: undefined }), host("kvm-c", { state: "dead", daemon: undefined })],
    "/v1/cluster/capacity": [
      { ...capacity("kvm-a", "incomplete"), shortfalls: ["db stays down"] },
      { ...capacity("kvm-b", "unknown"), problem: "timeout" },
    ],
    "/v1/ha": {
      network_failover: false,
      hosts: [
        { host: "kvm-a", state: "ready", migrates_at_shutdown: true },
        { host: "kvm-b", state: "unreachable", migrates_at_shutdown: false, no_uplink: ["br0"] },
      ],
    },
  });
  await visit(page, "Hosts");
  await row(page, "kvm-b").filter({ hasText: "br0" }).waitFor();
  await page.getByText("If kvm-a fails, db stays down").waitFor();
  assert.doesNotMatch(await row(page, "kvm-b").first().innerText(), /free/);
  await inspect(page, "shortfall");
  assert.equal(await button(page, "Remove").count(), 1);
  await act(page, "Remove", {}, "kvm-c");
  assert.deepEqual(submitted(), { kind: "host.remove", args: { host: "kvm-c" } });
  await act(page, "Drain", {});
  assert.deepEqual(submitted(), { kind: "host.drain", args: { host: "kvm-a" } });
  await act(page, "Sync");
  assert.deepEqual(submitted(), { kind: "host.sync", args: { host: "kvm-a" } });
  await act(page, "Restart guests elsewhere", undefined, "kvm-b");
  assert.deepEqual(submitted(), { kind: "host.evacuate", args: { host: "kvm-b" } });
  await act(page, "Turn on network failover");
  assert.deepEqual(submitted(), { kind: "ha.set", args: { network_failover: true } });
  await act(page, "Shut down all guests", {}, "all");
  assert.deepEqual(submitted(), { kind: "cluster.shutdown", args: { force: false } });
  await act(page, "Start after shutdown");
  assert.deepEqual(submitted(), { kind: "cluster.start", args: {} });
});

test("the page of a guest asks only about that guest", async () => {
  daemon.respond({
    ...guests(guest("vm1")),
    "/v1/cluster/resources": [{ name: "vm1", uuid: "vm1", drives: [{ target: "vda", device: "disk", source: "vg/a" }] }],
  });
  await visit(page, "Guests", "vm1");
  await page.getByText("Backups of vm1").waitFor();
  for (const path of ["cluster/guests?guest=vm1", "backup/status?guest=vm1", "backups?uuid=vm1", "locks/show?volume=vg%2Fa"]) {
    while (!daemon.requested.includes(`/v1/${path}`)) await page.waitForTimeout(50);
  }
});

test("a guest starts from a backup on the host that has it, after its name was typed", async () => {
  const backup = { guest: "old-name", uuid: "vm1", id: "20270101T020000Z", size: GiB };
  daemon.respond({
    ...guests(guest("vm1", { state: "shut off", host: undefined })),
    "/v1/backups": [{ host: "kvm-b", dir: "/mnt", backups: [backup, { ...backup, id: "x", problem: "a file is missing" }] }],
  });
  await visit(page, "Guests", "vm1");
  await page.getByText("a file is missing").waitFor();
  await act(page, "Restore", { "Start from the backup": true }, "vm1");
  const args = { guest: "vm1", dir: "/mnt", backup: backup.id, start: true };
  assert.deepEqual(submitted(), { kind: "backup.restore", executor: "kvm-b", args });
});

test("a late off-site copy, omitted disks and a failed boot test are shown", async () => {
  const omitted = [{ target: "vdb", reason: "shareable" as const }];
  const copy = { remote: "far:site", state: "behind" as const, problem: "the remote is unreachable" };
  const backup = {
    guest: "db",
    uuid: "db",
    id: "1",
    size: GiB,
    omitted,
    test: { result: "failed" as const, time: new Date().toISOString() },
  };
  daemon.respond({
    ...guests(guest("db")),
    "/v1/backup/status": [{ guest: "db", uuid: "db", policy: "nightly", dir: "/mnt", state: "ok", omitted, copy }],
    "/v1/backups": [{ host: "kvm-a", dir: "/mnt", backups: [backup] }],
  });
  await visit(page, "Backups");
  await row(page, "db").getByText("behind").waitFor();
  assert.match(await row(page, "db").innerText(), /Its backups lack vdb \(shareable\).*the remote is unreachable/s);
  await visit(page, "Guests", "db");
  await page.getByText("It did not boot in its test.").waitFor();
  await page.getByText("without vdb (shareable)").waitFor();
});

test("tags are shown, searched and edited", async () => {
  daemon.respond({
    ...guests(guest("db", { tags: ["prod", "sql"] }), guest("web", { tags: ["preprod"] }), guest("lab")),
    "/v1/guests/settings": { cpus: 1, memory: GiB, protected: false, tags: ["prod", "sql"] },
  });
  await visit(page, "Guests");
  await page.getByText("prod, sql").waitFor();
  await page.getByLabel("Search guests").fill("prod");
  await page.getByText("2 rows").waitFor();
  await page.getByLabel("Search guests").fill("tag:prod");
  await page.getByText("1 row").waitFor();
  await page.getByLabel("Search guests").fill("");
  await page.getByRole("link", { name: "db", exact: true }).click();
  await act(page, "Edit settings", { Tags: "sql, test" });
  assert.deepEqual(submitted(), { kind: "guest.set", args: { guest: "db", add_tags: ["test"], remove_tags: ["prod"] } });
});

test("500 guests and 5,000 volumes are searchable and render one page at a time", async () => {
  const volumes = Array.from({ length: 5000 }, (_, i) => volume(`vg/disk-${i}`));
  const many = Array.from({ length: 500 }, (_, i) => guest(`guest-${i}`));
  daemon.respond({ ...guests(...many), "/v1/volumes": volumes, "/v1/locks": volumes.map(lock) });
  await visit(page, "Overview");
  await page.getByText("and 488 more").waitFor();
  for (const [view, first, last] of [
    ["Guests", "guest-0", "guest-499"],
    ["Volumes", "vg/disk-0", "vg/disk-4999"],
  ] as const) {
    await visit(page, view);
    await row(page, first).waitFor();
    assert.equal(await page.locator("tbody tr").count(), 50);
    await button(page, "Go to next page").click();
    await row(page, first).waitFor({ state: "detached" });
    await page.getByLabel(/^Search/).fill(last.toUpperCase());
    await row(page, last).waitFor();
    assert.equal(await page.locator("tbody tr").count(), 1);
  }
});

test("the console shows the display, and reconnects when the guest migrates", async () => {
  daemon.respond(guests(guest("web")));
  await visit(page, "Guests");
  const source = daemon.serveDisplay(640);
  await button(row(page, "web"), "Console").click();
  await page.locator("canvas[width='640']").waitFor();
  const destination = daemon.serveDisplay(800);
  (await source).destroy();
  await page.locator("canvas[width='800']").waitFor();
  await page.getByText("Connected", { exact: true }).waitFor();
  await inspect(page, "console");
  await button(page, "Close").click();
  (await destination).destroy();
});

test("a policy runs now, and an edit sends only what was changed", async () => {
  const policy = {
    name: "old",
    dir: "/mnt",
    guests: ["*"],
    schedule: "daily",
    verify: "never",
    time_zone: "UTC",
    parallel: 1,
    since: "",
  };
  const compress = () => (submitted() as { args: { compress?: boolean } }).args.compress;
  daemon.respond({
    "/v1/backup/policies": [
      policy,
      { ...policy, name: "new", compress: true },
      { ...policy, name: "any", guests: [], tags: ["a", "b"] },
    ],
  });
  await visit(page, "Backups");
  await act(row(page, "old"), "Run now");
  assert.deepEqual(submitted(), { kind: "backup.policy-run", args: { name: "old" } });
  await act(row(page, "old"), "Edit", { "Keep daily": "3" });
  assert.deepEqual(submitted(), { kind: "backup.policy-set", args: { name: "old", keep_daily: 3 } });
  await act(row(page, "old"), "Edit", { Tags: "prod" });
  assert.deepEqual(submitted(), { kind: "backup.policy-set", args: { name: "old", guests: [], tags: ["prod"] } });
  await act(row(page, "old"), "Edit", { Tags: "prod, sql" });
  assert.deepEqual(submitted(), {
    kind: "backup.policy-set",
    args: { name: "old", guests: [], tags: ["prod", "sql"], all_tags: true },
  });
  await act(row(page, "any"), "Edit", { Tags: "a, c" });
  assert.deepEqual(submitted(), {
    kind: "backup.policy-set",
    args: { name: "any", guests: [], tags: ["a", "c"], all_tags: false },
  });
  await act(row(page, "old"), "Edit", { Compress: true });
  assert.equal(compress(), true);
  await act(row(page, "new"), "Edit", { Compress: false });
  assert.equal(compress(), false);
});

test("a selection outlasts a search, and an action says that it has hidden guests", async () => {
  daemon.respond(guests(guest("db"), guest("web"), guest("lab")));
  await visit(page, "Guests");
  for (const name of ["db", "web"]) {
    await page.getByLabel("Search guests").fill(name);
    await page.getByLabel(`Select ${name}`).check();
  }
  await page.getByText("2 selected, 1 hidden").waitFor();
  daemon.posted.length = 0;
  await act(page.getByRole("group", { name: "Selected guests" }), "Shut down");
  assert.deepEqual(
    daemon.posted.map(({ body }) => body),
    ["db", "web"].map((name) => ({ kind: "guest.stop", args: { guest: name } })),
  );
});

test("the row of a policy has only its own failure, and shows a manual verification", async () => {
  const now = new Date().toISOString();
  const db = { guest: "db", uuid: "db" };
  daemon.respond({
    "/v1/backup/status": [
      { ...db, policy: "near", dir: "/near", state: "ok" },
      { ...db, policy: "far", dir: "/far", state: "failed", problem: "the share is full" },
    ],
    "/v1/backups": [{ host: "kvm-a", dir: "/near", backups: [{ ...db, id: "1", created: now, verified: now, size: 1 }] }],
  });
  await visit(page, "Backups");
  await row(page, "near")
    .getByText(/just now|ago/)
    .nth(1)
    .waitFor();
  assert.doesNotMatch(await row(page, "near").innerText(), /failed/);
  assert.doesNotMatch(await row(page, "far").innerText(), /just now|ago/);
});

test("the browser's Back closes a dialog", async () => {
  daemon.respond(guests(guest("vm1", { state: "shut off", host: undefined })));
  await visit(page, "Guests", "vm1");
  await button(section(page, "vm1"), "Delete").click();
  await page.getByRole("dialog").waitFor();
  await page.goBack();
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await row(page, "vm1").waitFor();
});

test("a rolling reboot waits for each agent, and stops at a failure", async (t) => {
  const agents = new Map<string | null, "connected" | "disconnected">([["c", "disconnected"]]);
  const rebooted = () => daemon.posted.map(({ body }) => (body as { args: { guest: string } }).args.guest);
  let isBooting = true;
  daemon.queries["/v1/guests/settings"] = (parameters) => {
    const name = parameters.get("guest");
    const isDown = isBooting && rebooted().includes(name ?? "");
    return { cpus: 1, memory: GiB, protected: false, agent: agents.get(name) ?? (isDown ? "disconnected" : "connected") };
  };
  t.after(() => (daemon.queries = {}));
  const all = guests(guest("a"), guest("b"), guest("c"));
  const dialog = page.getByRole("dialog");
  async function begin() {
    daemon.posted.length = 0;
    await page.keyboard.press("Escape");
    await button(page, "Reboot").click();
    await enter(page);
    await button(dialog, "Reboot").click();
  }
  daemon.respond(all);
  await visit(page, "Guests");
  await row(page, "c").waitFor();
  await page.getByLabel("Select all").click();
  await begin();
  await dialog.getByText("c has no connected agent").waitFor();
  assert.deepEqual(rebooted(), []);

  agents.clear();
  await begin();
  await dialog.getByText("a: The command succeeded").waitFor();
  await page.waitForTimeout(3000);
  assert.deepEqual(rebooted(), ["a"]);
  isBooting = false;
  await button(dialog, "Done").waitFor();
  assert.deepEqual(rebooted(), ["a", "b", "c"]);

  daemon.respond({ ...all, "/v1/commands/{id}": command({ state: "FAILED", error: "it did not shut down" }) });
  await begin();
  await dialog.getByRole("alert").filter({ hasText: "Not rebooted: b, c" }).waitFor();
  assert.deepEqual(rebooted(), ["a"]);
});

test("an import starts before its copy, and the source can go only after the last disk", async () => {
  const copied = { kind: "import", state: "complete", sources: ["/mnt/mail-flat.vmdk"] } satisfies Schemas["DiskCopy"];
  const withSecond = (copy: Schemas["DiskCopy"]) => {
    const drives = [
      { target: "vda", device: "disk", copy: copied },
      { target: "vdb", device: "disk", copy },
    ];
    return { ...guests(guest("mail")), "/v1/cluster/resources": [{ name: "mail", uuid: "mail", drives }] };
  };
  daemon.respond(withSecond({ kind: "import", state: "copying", done: GiB, total: 4 * GiB, left: 90 }));
  await visit(page, "Guests");
  await act(page, "Import guest", { File: "/mnt/mail.vmx", "Start before the copy": true });
  assert.equal((submitted() as { args: Schemas["GuestImportArgs"] }).args.start_now, true);
  await row(page, "mail").getByText("disks not yet copied").waitFor();
  await visit(page, "Guests", "mail");
  await page.getByText("Keep the source").waitFor();
  assert.equal(await page.getByRole("progressbar", { name: "vdb: copying, 90 s left" }).getAttribute("aria-valuenow"), "25");
  await inspect(page, "import");
  daemon.respond(withSecond(copied));
  await page.getByText("the source is no longer needed").waitFor();
});

test("the boot keys of a stopped UEFI guest are updated", async () => {
  daemon.respond({
    ...guests(guest("win", { state: "shut off", host: undefined })),
    "/v1/guests/settings": { cpus: 1, memory: GiB, protected: false, uefi: true },
  });
  await visit(page, "Guests", "win");
  await act(page, "Update boot keys");
  assert.deepEqual(submitted(), { kind: "guest.set", args: { guest: "win", update_boot_keys: true } });
});
