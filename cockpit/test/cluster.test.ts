// The page on kvm-b of the demo's hosts, with the real daemon. The tests run in order and share the cluster.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { chmodSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import type { Page } from "playwright-core";
import { act, button, confirm, enter, inspect, open, row, section, send, serve, stopAll, visit } from "./harness.ts";

let page: Page;
let work: string;

const run = async (program: string, ...args: string[]) => (await promisify(execFile)(`${work}/${program}`, args)).stdout;
const on = (host: string, program: string, ...args: string[]) => run(`san/hosts/${host}/bin/${program}`, ...args);
const cell = (name: string, text: string) => row(page, name).getByText(text, { exact: true });

before(async () => {
  const { url, output } = await serve("web.sh", process.env.BUILD ?? "../build");
  work = /running in (\S+)/.exec(output)?.[1] ?? assert.fail(output);
  page = await open(url);
});
after(stopAll);

test("the overview shows hosts, guests, capacity and no alarms", async () => {
  await cell("kvm-a", "web").waitFor();
  await cell("kvm-b", "db").waitFor();
  await section(page, "Volume groups").getByRole("progressbar", { name: "vg_san" }).waitFor();
  await section(page, "Alarms").getByRole("heading", { level: 3 }).first().waitFor();
  assert.match(await section(page, "Alarms").innerText(), /No alarms/);
  const safety = section(page, "Safety");
  await safety.getByRole("link", { name: "10 of 12" }).waitFor();
  await safety.getByRole("group", { name: "Without a recent backup" }).getByRole("link", { name: "5 guests" }).waitFor();
  await safety.getByRole("group", { name: "Survives a host failure" }).getByText(/Yes$/).waitFor();
  await inspect(page, "overview");
  await safety.getByRole("group", { name: "Without HA" }).getByRole("link", { name: "4 guests" }).click();
  await page.getByText("4 rows").waitFor();
  await row(page, "git").waitFor();
  await inspect(page, "without-ha");
});

test("the guests show their resources, also while stopped", async () => {
  await visit(page, "Guests");
  await cell("web", "4 GiB").waitFor();
  await row(page, "web")
    .getByText(/just now|ago/)
    .waitFor();
  assert.match(await row(page, "web").innerText(), /of 3 GiB\s+\d+\.\d+\.\d+\.\d+/);
  assert.match(await row(page, "test").innerText(), /shut off\s+1\s+2 GiB\s.* of 3 GiB/);
  await inspect(page, "guests");
  await button(page, "Load").click();
  await row(page, "web")
    .filter({ hasText: /\d+%.*B\/s.*B\/s/ })
    .waitFor(); // on the other host
  assert.equal(await row(page, "test").getByRole("img").count(), 0);
  const heading = page.getByRole("columnheader", { name: "IOPS" });
  for (const direction of ["descending", "ascending"]) {
    await heading.getByRole("button").click();
    await heading.and(page.locator(`[aria-sort=${direction}]`)).waitFor();
    const names = await page.getByRole("row").getByRole("link").allInnerTexts();
    assert.ok(names.indexOf("web") < names.indexOf("test"), "a stopped guest has no value, and so comes later");
  }
  await inspect(page, "guests-load");
});

test("a migration with virsh appears live, with a timeline of both hosts", async () => {
  await visit(page, "Guests");
  await cell("web", "kvm-a").waitFor();
  await on("kvm-a", "virsh", "migrate", "--live", "web", "qemu+ssh://kvm-b/system");
  await cell("web", "kvm-b").waitFor();
  await visit(page, "Guests", "web");
  const timeline = section(page, "Live migrations");
  await timeline.getByText("From kvm-a to kvm-b").waitFor();
  assert.equal(await timeline.getByRole("columnheader").count(), 0);
  await section(page, "Load")
    .filter({ hasText: /\d+%.*s read.*s written.*s received.*s sent/ })
    .waitFor();
  await cell("vg_san/web-vda", "exclusive").waitFor();
  await inspect(page, "guest");
  await button(timeline, "Handoff steps").click();
  await timeline.getByRole("columnheader", { name: /kvm-a \(source\)/ }).waitFor();
  await timeline.getByRole("columnheader", { name: /kvm-b \(destination\) exclusive/ }).waitFor();
  await timeline.getByText("acquired").waitFor();
  await inspect(page, "handoff");
});

test("a guest is migrated after its plan was shown", async () => {
  await visit(page, "Guests");
  await button(row(page, "db"), "Migrate").click();
  await page.getByRole("combobox", { name: "Destination" }).selectOption("kvm-a");
  await button(page, "Show plan").click();
  await page.getByRole("dialog").getByRole("gridcell", { name: "vg_san/db-vda" }).first().waitFor();
  assert.match(await on("kvm-b", "virsh", "list"), /db +running/);
  await inspect(page, "plan");
  await confirm(page, "Migrate");
  assert.match(await on("kvm-a", "virsh", "list"), /db +running/);
});

test("a guest is stopped and started with the keyboard", async () => {
  await visit(page, "Guests");
  await button(row(page, "web"), "Shut down").press("Enter");
  await page.getByText("it will be asked to shut down").waitFor();
  await button(page.getByRole("dialog"), "Shut down").press("Enter");
  await page.getByText("The command succeeded").waitFor();
  await page.keyboard.press("Escape");
  await cell("web", "shut off").waitFor();

  await button(row(page, "web"), "Start").press("Enter");
  await page.getByRole("dialog").getByRole("combobox", { name: "Host" }).selectOption("kvm-b");
  await button(page, "Show plan").press("Enter");
  await confirm(page, "Start");
  await cell("web", "running").waitFor();
});

test("a volume is created, and deleted only after its name was typed", async () => {
  await visit(page, "Volumes");
  await button(page, "Create volume").click();
  const dialog = page.getByRole("dialog");
  await dialog.getByRole("combobox", { name: "Volume group" }).selectOption("vg_san");
  await dialog.getByLabel("Name").fill("web-vda");
  await dialog.getByLabel("Size").fill("64");
  await button(page, "Show plan").click();
  await dialog.getByText('invalid size "64"').waitFor();
  await dialog.getByLabel("Size").fill("64M");
  await button(page, "Show plan").click();
  await dialog.getByText("vg_san/web-vda already exists").waitFor();
  assert.ok(await button(dialog, "Create volume").isDisabled());
  await button(page, "Back").click();
  await dialog.getByLabel("Name").fill("data");
  await inspect(page, "create");
  await button(page, "Show plan").click();
  await confirm(page, "Create volume");
  await row(page, "vg_san/data").getByText("64 MiB").first().waitFor();
  await cell("vg_san/mail-vda", "mail").nth(1).waitFor(); // as its owner, and as a guest that runs on the other host
  await inspect(page, "volumes");

  await visit(page, "Volumes", "vg_san/data");
  await button(page, "Delete").click();
  const confirmation = page.getByLabel("Type vg_san/data to confirm");
  await confirmation.fill("vg_san/web");
  await confirmation.press("Enter");
  assert.ok(await button(dialog, "Delete").isDisabled());
  assert.match(await on("kvm-a", "virtlvm", "volume", "list"), /vg_san\/data/);
  await confirmation.fill("vg_san/data");
  await inspect(page, "delete");
  await confirm(page, "Delete");
  assert.doesNotMatch(await on("kvm-a", "virtlvm", "volume", "list"), /vg_san\/data/);
});

test("a command is found and shows its history", async () => {
  await visit(page, "Log");
  await row(page, "volume.delete").getByText("succeeded").first().waitFor();
  await inspect(page, "cluster-log");
  await page.getByLabel("Search the log").fill("VOLUME.create data");
  await row(page, "volume.delete").first().waitFor({ state: "detached" });
  await row(page, "volume.create").first().waitFor();
  await visit(page, "Commands");
  await page.getByLabel("Search commands").waitFor();
  await row(page, "volume.create").waitFor();
  await row(page, "kvm-a").first().waitFor();
  assert.equal(await row(page, "activate").count(), 0);
  await inspect(page, "commands");
  await button(page, "Steps and queries").click();
  await page.getByLabel("Search commands").fill("activate");
  // Earlier activations may no longer be among the newest commands.
  for (const verb of ["activate", "deactivate"]) await on("kvm-a", "virtlvm", "volume", verb, "vg_san/vm2");
  await row(page, "activate").first().waitFor();
  await button(page, "All commands").click();
  await page.getByLabel("Search commands").fill("volume.create data");
  await row(page, "volume.delete").waitFor({ state: "detached" });
  await row(page, "volume.create").getByRole("link").click();
  await section(page, "History").getByText("COMPLETED").waitFor();
  await inspect(page, "command");
});

test("a guest is created from an image, changed, backed up, deleted and restored", async () => {
  await visit(page, "Guests");
  await button(page, "Create guest").click();
  await page.getByRole("combobox", { name: "Network" }).waitFor();
  await inspect(page, "create-guest");
  await enter(page, { Name: "new", "Image file": `${work}/linux.qcow2`, CPUs: "3", Memory: "512M" });
  await confirm(page, "Create guest");
  await section(page, "new").getByText("512 MiB").waitFor();
  await act(page, "Add disk", { Size: "1G" });
  const disk = section(page, "Disks").locator(row(page, "vg_san/new-vdb")); // the history names it too
  await act(disk, "Resize", { "New size": "2G" });
  await disk.getByText("of 2 GiB").waitFor();
  await act(disk, "Detach");
  await disk.waitFor({ state: "detached" });
  await act(page, "Attach volume", { Volume: "vg_san/new-vdb" });
  await act(disk, "Detach");
  await disk.waitFor({ state: "detached" });
  await act(page, "Rename", { "New name": "app" });
  await act(section(page, "Backups of app"), "Back up", { Compress: true });
  await act(page, "Verify");
  await page.getByText(/, verified (just now|.* ago)/).waitFor();
  await act(section(page, "app"), "Delete", {}, "app");
  assert.doesNotMatch(await on("kvm-a", "virtlvm", "volume", "list"), /new-vda/);

  await visit(page, "Backups", "app");
  await act(page, "Restore", {});
  await section(page, "app").getByText("512 MiB").waitFor();
  await act(page, "Clone", { Name: "twin", Tags: "copy", "IP addresses": "192.0.2.10/24", Gateways: "192.0.2.1" });
  await section(page, "Settings").getByText("copy", { exact: true }).waitFor();
  await row(page, "vg_san/twin-vda").waitFor();
  assert.match(await section(page, "twin").innerText(), /CPUs\s+3/);
});

test("a guest's settings change, and a reboot applies the pending ones", async () => {
  await visit(page, "Guests");
  await act(page, "Create guest", {
    Name: "netboot",
    Source: "Network boot",
    VLAN: "42",
    Tags: "lab, pxe",
    Memory: "64M",
    "Disk size": "1G",
    "Start the guest": true,
  });
  const settings = section(page, "Settings");
  await settings.getByText("default, VLAN 42").waitFor();
  await settings.getByText("lab, pxe").waitFor();
  assert.match((await settings.getByRole("link").getAttribute("href")) ?? "", /machines#\/vm\?name=netboot&/);
  await act(settings, "Edit settings", { CPUs: "2", Description: "<b>text</b>", "Add a CD drive": true });
  await settings.getByText("CPUs: 2 instead of 1").waitFor();
  await settings.getByText("<b>text</b>", { exact: true }).waitFor();
  await act(settings, "Change", { VLAN: "43" });
  await act(settings, "Add interface", { Network: "default", VLAN: "7" });
  await act(settings, "Add interface", { Network: "default", VLAN: "7" });
  await settings.getByText("default, VLAN 7").nth(1).waitFor();
  await inspect(page, "settings");
  await act(settings.getByRole("group").filter({ hasText: "VLAN 43" }), "Remove");
  await act(page, "Reboot");
  await settings.getByText("Pending").waitFor({ state: "detached" });
  await act(settings, "Protect");
  assert.match(await on("kvm-b", "virtlvm", "guest", "show", "netboot"), /default,vlan=7.*\ndeletion/);
  await act(settings, "Unprotect");
  await act(page, "Power off", undefined, "netboot");
  await act(section(page, "netboot"), "Delete", {}, "netboot");
});

test("guests are created from a template and from an ISO image, and imported", async () => {
  await visit(page, "Volumes");
  await act(page, "Import image", { File: `${work}/linux.qcow2`, Name: "gold" });
  await act(page, "Mark as template");
  await visit(page, "Guests");
  await act(page, "Create guest", { Name: "linked", Source: "Template", Template: "vg_san/gold", Linked: true });
  assert.match(await on("kvm-a", "virtlvm", "volume", "show", "vg_san/linked-vda"), /vg_san\/gold/);

  writeFileSync(`${work}/setup.iso`, Buffer.alloc(1 << 20).fill("\x01CD001", 32768, 32774));
  await visit(page, "Guests");
  await act(page, "Create guest", { Name: "blank", Source: "ISO image", "ISO file": `${work}/setup.iso` });
  await act(page, "Eject");
  await act(row(page, "sda (CD)"), "Insert", { Volume: "vg_san/vm2" });
  await act(row(page, "vg_san/vm2"), "Eject");
  await act(row(page, "sdz (CD)"), "Copy ISO", { "ISO file": `${work}/setup.iso` });
  await row(page, "vg_san/blank-sdz").waitFor();
  await act(page, "Edit settings", { "IOPS limit": "2000", "Throughput limit": "200M" });
  await page.getByText("2000 IOPS, 200M per second").waitFor();

  const disk = `<disk type="file"><driver type="qcow2"/><source file="${work}/linux.qcow2"/><target dev="vda"/></disk>`;
  const machine = `<name>foreign</name><memory unit="MiB">768</memory><os><type>hvm</type></os>`;
  writeFileSync(`${work}/foreign.xml`, `<domain type="kvm">${machine}<devices>${disk}</devices></domain>`);
  await visit(page, "Guests");
  await act(page, "Import guest", { File: `${work}/foreign.xml` });
  await cell("foreign", "768 MiB").waitFor();
});

test("several guests are started, migrated, backed up and shut down", async () => {
  await visit(page, "Guests");
  const [selected, names] = [page.getByRole("group", { name: "Selected guests" }), ["staging", "test"]];
  const allShow = (text: string | RegExp) => Promise.all(names.map((name) => row(page, name).getByText(text).waitFor()));
  for (const name of names) await page.getByLabel(`Select ${name}`).check();
  await act(selected, "Start", { Host: "kvm-b" });
  await allShow("running");
  await inspect(page, "selection");
  await act(selected, "Migrate", {});
  await allShow("kvm-a");
  await act(selected, "Back up", {});
  await allShow(/just now|ago/);
  await act(selected, "Shut down");
  await allShow("shut off");

  await button(selected, "Start").click();
  await enter(page);
  const planned = page.getByRole("grid", { name: "affected guests" });
  const hostOf = (name: string) => planned.getByRole("row", { name }).getByRole("gridcell").nth(-2).innerText();
  const hosts = await Promise.all(names.map(hostOf));
  await confirm(page, "Start");
  await allShow("running");
  for (const [i, name] of names.entries()) await cell(name, hosts[i] ?? "").waitFor();
  await act(selected, "Shut down");
  await allShow("shut off");
});

test("several guests get a snapshot, a tag and HA, and are reverted", async () => {
  await visit(page, "Guests");
  const selected = page.getByRole("group", { name: "Selected guests" });
  const names = ["staging", "test"];
  const allShow = (text: string) => Promise.all(names.map((name) => cell(name, text).waitFor()));
  for (const name of names) await page.getByLabel(`Select ${name}`).check();
  await act(selected, "Create snapshot", { Name: "both" });
  await act(selected, "Revert", { Snapshot: "both" }, "2 guests");
  for (const name of names) assert.match(await on("kvm-a", "virtlvm", "snapshot", "list", name), /both/);
  await act(selected, "Edit settings", { "Add tags": "trial" });
  await allShow("trial");
  await act(selected, "Enable HA", { Priority: "3" });
  await allShow("stopped"); // the next action omits a guest that the page still shows without HA
  await act(selected, "Disable HA");
  await allShow("off");
});

test("a grant is created, edited and revoked", async () => {
  const listed = () => on("kvm-a", "virtlvm", "access", "list");
  await visit(page, "Access");
  await act(page, "Grant", { "Unix group": "users", Tag: "trial" });
  await row(page, "users").getByRole("link", { name: "staging" }).waitFor();
  await act(row(page, "users"), "Edit", { Role: "operator", Snapshots: "5" });
  await cell("users", "at most 5").waitFor();
  assert.match(await listed(), /users +trial +operator/);
  await inspect(page, "grants");
  await act(row(page, "users"), "Revoke");
  await page.getByText("No grants").waitFor();
  assert.doesNotMatch(await listed(), /trial/);
});

test("a plan that another host has outdated is shown anew", async () => {
  await visit(page, "Guests", "test");
  await button(page, "Edit settings").click();
  await enter(page, { CPUs: "4" });
  const dialog = page.getByRole("dialog");
  const changes = dialog.getByRole("grid", { name: "changes" });
  await changes.getByRole("row", { name: /CPUs 1 4/ }).waitFor();
  await on("kvm-a", "virtlvm", "guest", "set", "test", "--cpus", "2");
  await button(dialog, "Edit settings").click();
  await changes.getByRole("row", { name: /CPUs 2 4/ }).waitFor();
  await dialog.getByText("Nothing was done").waitFor();
  await confirm(page, "Edit settings");
  await section(page, "test")
    .filter({ hasText: /CPUs\s*4/ })
    .waitFor();
});

test("the plans of a detachment, a deletion and a policy say what they affect", async () => {
  const dialog = page.getByRole("dialog");
  await visit(page, "Guests", "db");
  await button(row(page, "vda"), "Detach").click();
  await dialog.getByText("vda is the boot disk").waitFor();
  assert.ok(await button(dialog, "Detach").isDisabled());
  await page.keyboard.press("Escape");

  await button(page, "Delete backup").last().click();
  await enter(page, { "Also delete the increments that are based on it": true });
  await dialog.getByText("has no other backup of vda").waitFor();
  assert.equal(await dialog.getByRole("list", { name: "losses" }).getByRole("listitem").count(), 3);
  await inspect(page, "losses");

  await on("kvm-a", "virtlvm", "guest", "set", "wiki", "--tag", "docs");
  await visit(page, "Backups");
  await button(page, "Create policy").click();
  await enter(page, { Name: "tagged", Tags: "docs" });
  await dialog.getByText("at present wiki", { exact: true }).waitFor();
  await dialog.getByText("daily 7, weekly 4").waitFor();
});

test("a policy is created for the guests without one, edited and deleted", async () => {
  await visit(page, "Backups");
  const uncovered = section(page, "Guests without a policy");
  await uncovered.getByRole("link", { name: "test" }).waitFor();
  await row(page, "db")
    .getByText(/just now|ago/)
    .first()
    .waitFor();
  await inspect(page, "backups");
  await act(page, "Create policy for them", { Name: "rest", Schedule: "never" });
  await uncovered.waitFor({ state: "detached" });
  await act(row(page, "rest"), "Edit", { "Keep daily": "", "Keep yearly": "unlimited" });
  await cell("rest", "4 weekly, unlimited yearly").waitFor();
  await button(row(page, "rest"), "Edit").click();
  assert.ok(await page.getByLabel("Compress").isChecked());
  await page.keyboard.press("Escape");
  await act(row(page, "rest"), "Delete", undefined, "rest");
  await uncovered.waitFor();
  await visit(page, "Guests", "db");
  await section(page, "Backups of db").getByText("incremental").first().waitFor();
  await section(page, "Snapshots").getByText("before-upgrade").waitFor();
  await inspect(page, "timeline");
});

test("storage and hosts show their capacity, and the cluster is balanced after its plan was shown", async () => {
  await visit(page, "Storage");
  await section(page, "vg_san")
    .getByRole("gridcell", { name: /kvm-a.*running.*kvm-b.*running/ })
    .waitFor();
  await inspect(page, "storage");
  await on("kvm-a", "virtlvm", "guest", "migrate", "dns2", "--to-host", "kvm-a");
  await visit(page, "Hosts");
  await cell("kvm-a", "possible").waitFor();
  assert.match(await row(page, "kvm-a").first().innerText(), /GiB used, .* GiB free/);
  await row(page, "kvm-a")
    .filter({ hasText: /\d+%.*s read.*s written.*s received.*s sent/ })
    .waitFor();
  await inspect(page, "hosts");
  await button(page, "Balance").click();
  await page
    .getByRole("dialog")
    .getByRole("gridcell", { name: /^dns\d$/ })
    .waitFor();
  await inspect(page, "balance");
  await confirm(page, "Balance");
  assert.match(await on("kvm-b", "virsh", "list"), /dns\d +running/);
});

test("a webhook receives a test from each host, and its secrets are not shown", async (t) => {
  const received = new Set<string>();
  const receiver = createServer(({ url, headers }, response) => {
    received.add(`${url} ${headers.authorization}`);
    response.end();
  }).listen(0, "127.0.0.1");
  t.after(() => receiver.close().closeAllConnections());
  await once(receiver, "listening");
  const origin = `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`;
  await visit(page, "Notifications");
  await send(page, "Add webhook target", { Name: "chat", URL: `${origin}/s3cret`, Headers: "Authorization: s3cret" });
  assert.match(await send(row(page, "chat"), "Test"), /Delivered from kvm-b, kvm-a/);
  assert.deepEqual([...received], ["/s3cret s3cret"]);
  await button(page, "Edit").click();
  assert.equal(await page.getByLabel("Headers").inputValue(), "Authorization: ");
  assert.doesNotMatch(await page.content(), /s3cret/);
  await page.keyboard.press("Escape");
  await send(row(page, "chat"), "Delete");
  await page.getByText("No target is set").waitFor();
});

test("a guest's name stays text", async () => {
  const name = "<img src=x onerror=alert(1)>";
  const escaped = name.replace("<", "&lt;").replace(">", "&gt;");
  const xml = readFileSync(`${work}/san/hosts/kvm-b/vm1.xml`, "utf8");
  writeFileSync(`${work}/img.xml`, xml.replace("vm1", escaped).replace("5f0c7b8e", "00000000").replace("/vm1", "/vm2"));
  await on("kvm-b", "virsh", "define", `${work}/img.xml`);
  await visit(page, "Guests", name);
  await button(section(page, name), "Start").click();
  await page.getByRole("heading", { name: `Start ${name}` }).waitFor();
  await button(page, "Show plan").click();
  await confirm(page, "Start");
  await visit(page, "Overview");
  await cell("kvm-b", name).waitFor();
  assert.equal(await page.locator("img").count(), 0);
});

test("a user without access to the read-write socket cannot act", async () => {
  let directory = `${work}/san/hosts/kvm-b/run`;
  const root = process.getuid?.() === 0;
  if (root) chmodSync(work, 0o711);
  else {
    // Only root can become another user, so offer only the socket that such a user could open.
    mkdirSync(`${work}/viewer`);
    symlinkSync(`${directory}/virtlvm-ro.sock`, `${work}/viewer/virtlvm-ro.sock`);
    directory = `${work}/viewer`;
  }
  const viewer = await open((await serve("cockpit.sh", directory, root ? { SESSION_USER: "nobody" } : {})).url);
  await viewer.getByText("Read-only").waitFor();
  await row(viewer, "kvm-a").getByText(/^dns/).waitFor();
  await inspect(viewer, "read-only");
  const actions = viewer.getByRole("button", { name: /Drain|Check|Start|Shut|Power|Migrate|HA|Create|Back|Resize|Delete/ });
  assert.equal(await actions.count(), 0);
  for (const [view, name] of [
    ["Guests", "vm1"],
    ["Volumes", "vg_san/vm1"],
  ] as const) {
    await visit(viewer, view);
    await row(viewer, name).waitFor();
    assert.equal(await actions.count(), 0);
    await visit(viewer, view, name);
    await section(viewer, name).waitFor();
    assert.equal(await actions.count(), 0);
  }
  for (const [view, name] of [
    ["Hosts", "kvm-a"],
    ["Backups", "web"],
  ] as const) {
    await visit(viewer, view);
    await row(viewer, name).first().waitFor();
    assert.equal(await actions.count(), 0);
  }
  await visit(viewer, "Notifications");
  await viewer.getByText("Listing the targets needs administrative access").waitFor();
  for (const view of ["Log", "Commands"] as const) {
    await visit(viewer, view);
    await section(viewer, view).getByText("Only root and the group virtlvm may read this history").waitFor();
  }
  await viewer.close();
});

test("a host dies, and its protected guest is restarted", async () => {
  await visit(page, "Overview");
  const guest = await row(page, "kvm-a").getByText(/^dns/).innerText();
  await run("power-off", "kvm-a");
  await cell("kvm-a", "unreachable").waitFor();
  await row(page, "kvm-a").getByText("unknown").first().waitFor();
  await inspect(page, "failing");
  await section(page, "Alarms").getByText("kvm-a is down").waitFor();
  await cell("kvm-b", guest).waitFor();
  await inspect(page, "dead");

  await visit(page, "Hosts", "kvm-a");
  const outage = page.getByRole("article", { name: "kvm-a failed" });
  await outage.getByText(`${guest} was restarted on kvm-b after an outage of`).waitFor();
  await outage.getByText("kvm-a has not returned").waitFor();
  await inspect(page, "cluster-outage");
  await outage.getByRole("link", { name: guest }).first().click();
  await row(page, "guest.restarted").waitFor();
  await section(page, guest).getByText("Uptime").waitFor();
});

test("the dead host's alarm is silenced, and the host is removed", async () => {
  await visit(page, "Overview");
  const alarm = section(page, "Alarms").locator(".pf-v6-c-alert", { hasText: "kvm-a is down" });
  await send(alarm, "Silence");
  // A silenced alarm comes last, and a slow machine can raise enough others to fold it away.
  const silenced = alarm.getByText("Silenced until");
  const unfold = section(page, "Alarms").getByRole("button", { expanded: false });
  await silenced.or(unfold).first().waitFor();
  if (await unfold.isVisible()) await unfold.click();
  await silenced.waitFor();
  await visit(page, "Hosts");
  await act(row(page, "kvm-a"), "Remove", {}, "kvm-a");
  await cell("kvm-a", "dead").waitFor({ state: "detached" });
});
