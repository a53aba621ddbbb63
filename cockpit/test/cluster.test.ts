// The page on kvm-b of the demo's hosts, with the real daemon. The tests run in order and share the cluster.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { chmodSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import type { Page } from "playwright-core";
import { button, confirm, open, row, screenshot, section, serve, stopAll, visit } from "./harness";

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

test("the overview shows hosts, guests, capacity and failed checks", async () => {
  await cell("kvm-a", "web").waitFor();
  await cell("kvm-b", "db").waitFor();
  await section(page, "Volume groups").getByRole("progressbar", { name: "vg_san" }).waitFor();
  await section(page, "Alarms").getByText("Remedy:").first().waitFor(); // a simulated host fails some checks
  await screenshot(page, "overview");
});

test("a migration with virsh appears live, with a timeline of both hosts", async () => {
  await visit(page, "Guests");
  await cell("web", "kvm-a").waitFor();
  await on("kvm-a", "virsh", "migrate", "--live", "web", "qemu+ssh://kvm-b/system");
  await cell("web", "kvm-b").waitFor();
  await screenshot(page, "guests");
  await visit(page, "Guests", "web");
  const timeline = section(page, "Live migrations");
  await timeline.getByRole("columnheader", { name: /kvm-a \(source\)/ }).waitFor();
  await timeline.getByRole("columnheader", { name: /kvm-b \(destination\) exclusive/ }).waitFor();
  await timeline.getByText("acquired").waitFor();
  await cell("vg_san/web", "exclusive").waitFor();
  await screenshot(page, "guest");
});

test("a guest is migrated after its plan was shown", async () => {
  await visit(page, "Guests");
  await button(row(page, "db"), "Migrate").click();
  await page.getByRole("combobox", { name: "Destination" }).selectOption("kvm-a");
  await button(page, "Show plan").click();
  await page.getByRole("dialog").getByRole("gridcell", { name: "vg_san/db" }).waitFor();
  assert.match(await on("kvm-b", "virsh", "list"), /db +running/);
  await screenshot(page, "plan");
  await confirm(page, "Migrate");
  assert.match(await on("kvm-a", "virsh", "list"), /db +running/);
});

test("a guest is stopped and started with the keyboard", async () => {
  await visit(page, "Guests");
  await button(row(page, "web"), "Shut down").press("Enter");
  await page.getByText("it is asked to shut down").waitFor();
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
  await dialog.getByLabel("Name").fill("web");
  await dialog.getByLabel("Size").fill("64");
  await button(page, "Show plan").click();
  await dialog.getByText('invalid size "64"').waitFor();
  await dialog.getByLabel("Size").fill("64M");
  await button(page, "Show plan").click();
  await dialog.getByText("vg_san/web already exists").waitFor();
  assert.ok(await button(dialog, "Create volume").isDisabled());
  await button(page, "Back").click();
  await dialog.getByLabel("Name").fill("data");
  await screenshot(page, "create");
  await button(page, "Show plan").click();
  await confirm(page, "Create volume");
  await cell("vg_san/data", "64 MiB").waitFor();
  await cell("vg_san/db", "db").waitFor(); // a guest on the other host
  await screenshot(page, "volumes");

  await visit(page, "Volumes", "vg_san/data");
  await button(page, "Delete").click();
  const confirmation = page.getByLabel("Type vg_san/data to confirm");
  await confirmation.fill("vg_san/web");
  await confirmation.press("Enter");
  assert.ok(await button(dialog, "Delete").isDisabled());
  assert.match(await on("kvm-a", "virtlvm", "volume", "list"), /vg_san\/data/);
  await confirmation.fill("vg_san/data");
  await screenshot(page, "delete");
  await confirm(page, "Delete");
  assert.doesNotMatch(await on("kvm-a", "virtlvm", "volume", "list"), /vg_san\/data/);
});

test("a command is found and shows its history", async () => {
  await visit(page, "Commands");
  await row(page, "volume.create").waitFor();
  assert.equal(await row(page, "activate").count(), 0);
  await screenshot(page, "commands");
  await page.getByText("Show steps and queries").click();
  await row(page, "activate").first().waitFor();
  await page.getByLabel("Search commands").fill("volume.create data");
  await row(page, "volume.delete").waitFor({ state: "detached" });
  await row(page, "volume.create").getByRole("link").click();
  await section(page, "History").getByText("COMPLETED").waitFor();
  await screenshot(page, "command");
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
  await row(viewer, "kvm-a").getByText("db").waitFor();
  await screenshot(viewer, "read-only");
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
  await viewer.close();
});

test("a host dies, and its protected guest is restarted", async () => {
  await visit(page, "Overview");
  await cell("kvm-a", "vm1").waitFor();
  await run("power-off", "kvm-a");
  await cell("kvm-a", "unreachable").waitFor();
  await row(page, "kvm-a").getByText("unknown").first().waitFor();
  await screenshot(page, "failing");
  await section(page, "Alarms").getByText("kvm-a is down").waitFor();
  await cell("kvm-b", "vm1").waitFor();
  await screenshot(page, "dead");
});
