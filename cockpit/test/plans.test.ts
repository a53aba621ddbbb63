// Plans and their confirmation, against a stub of the API.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { after, before, beforeEach, test } from "node:test";
import type { Page } from "playwright-core";
import type { CommandRequest } from "../src/api/types.ts";
import { act, button, confirm, enter, fill, inspect, open, row, serve, stopAll, visit } from "./harness.ts";
import { command, GiB, guest, ha, snapshot, StubDaemon, volume } from "./stub.ts";

const directory = mkdtempSync("/tmp/virtlvm-web.");
const daemon = new StubDaemon(`${directory}/virtlvm.sock`);
let page: Page;

before(async () => {
  daemon.respond({});
  await daemon.start();
  page = await open((await serve("cockpit.sh", directory)).url);
});
beforeEach(() => {
  daemon.plan = () => ({});
  daemon.posted.length = 0;
  daemon.previews.length = 0;
});
after(async () => {
  await daemon.stop();
  rmSync(directory, { recursive: true });
  await stopAll();
});

const guests = (...all: ReturnType<typeof guest>[]) => ({ "/v1/cluster/guests": { host: "kvm-a", guests: all } });
const stopped = (name: string) => guest(name, { state: "shut off", host: undefined });
const submitted = () => daemon.posted.map(({ body }) => (body as CommandRequest).args);
const dialog = () => page.getByRole("dialog");
const guestOf = ({ args }: CommandRequest) => ("guest" in args ? (args.guest ?? "") : "");

test("every part of a plan is shown as text before the command runs", async () => {
  daemon.respond({ ...guests(stopped("vm1")), "/v1/snapshots": [snapshot("good")] });
  daemon.plan = () => ({
    digest: "kvm-a:1",
    losses: [{ object: "guest vm1", what: "its changes since snapshot good", detail: "2 GiB" }],
    changes: [
      { object: "guest vm1", property: "memory", from: "4 GiB", to: "1 GiB" },
      { object: "guest vm1", property: "description", from: "<b>old</b>", detail: "a detail" },
    ],
    warnings: [{ code: "protection_reduced", message: "the restore cannot be undone" }],
    notes: ["a note"],
    guests: [{ guest: "vm1", to: "kvm-a", reason: "it fits", hosts: [{ host: "kvm-b", fit: false, reason: "it is drained" }] }],
    volumes: [{ volume: "vg/a", guest: "vm1", disk: "vda", tier: "delete", to: "", bytes: 0, reason: "a layer" }],
    backups: [
      { id: "first", keep: false },
      { id: "second", keep: true, reason: "it was not named", policy: "nightly" },
    ],
    definition: "<domain/>",
  });
  await visit(page, "Guests", "vm1");
  await button(page, "Revert").click();
  await button(dialog(), "Backups that are kept: 1").click();
  await button(dialog(), "Definition").click();
  const shown = (await dialog().innerText()).replace(/\s+/g, " ");
  for (const text of [
    "guest vm1: its changes since snapshot good (2 GiB)",
    "memory 4 GiB 1 GiB",
    "description <b>old</b> none a detail",
    "the restore cannot be undone",
    "a note",
    "it fits Not on kvm-b: it is drained",
    "vg/a vda of vm1 deleted a layer",
    "first deleted",
    "second nightly kept: it was not named",
    "<domain/>",
  ]) {
    assert.ok(shown.includes(text), `${text} is not in ${shown}`);
  }
  await inspect(page, "whole-plan");
  assert.deepEqual(submitted(), []);
  await confirm(page, "Revert", "vm1");
  assert.deepEqual(submitted(), [{ guest: "vm1", name: "good", confirmed: "kvm-a:1" }]);
});

test("a plan that has changed is shown, and needs a new confirmation", async () => {
  const losing = (name: string) => () => ({ digest: name, losses: [{ object: `volume ${name}`, what: "all its data" }] });
  daemon.respond(guests(stopped("vm1")));
  daemon.plan = losing("vg/a");
  await visit(page, "Guests", "vm1");
  await button(page, "Delete").click();
  await enter(page);
  await fill(page, { "Type vm1 to confirm": "vm1" });
  daemon.plan = losing("vg/b");
  await button(dialog(), "Delete").click();
  await dialog().getByText("volume vg/b").waitFor();
  await dialog().getByText("Nothing was done").waitFor();
  assert.ok(await button(dialog(), "Delete").isDisabled());
  assert.deepEqual(submitted(), []);
  await confirm(page, "Delete", "vm1");
  assert.deepEqual(submitted(), [{ guest: "vm1", keep_volumes: false, confirmed: "vg/b" }]);
});

test("several starts are planned together, and only one whose plan has changed is confirmed again", async () => {
  const hosts = new Map(Object.entries({ a: "kvm-a", b: "kvm-b", c: "kvm-a" }));
  daemon.respond(guests(...[...hosts.keys()].map(stopped)));
  daemon.plan = (request) => {
    const to = hosts.get(guestOf(request));
    return { digest: to, guests: [{ guest: guestOf(request), to, reason: "" }] };
  };
  await visit(page, "Guests");
  await row(page, "c").waitFor();
  await page.getByLabel("Select all").check();
  await button(page.getByRole("group", { name: "Selected guests" }), "Start").click();
  await enter(page);
  await dialog().getByText("Runs on").waitFor();
  const assumed = daemon.previews.map((request) => (request as CommandRequest).assume?.map(({ to }) => to));
  assert.deepEqual(assumed, [undefined, ["kvm-a"], ["kvm-a", "kvm-b"]]);

  hosts.set("b", "kvm-c");
  await button(dialog(), "Start").click();
  await dialog().getByText("The command was submitted for a, c.").waitFor();
  await dialog().getByRole("gridcell", { name: "kvm-c" }).waitFor();
  await confirm(page, "Start");
  assert.deepEqual(submitted(), [
    { guest: "a", confirmed: "kvm-a" },
    { guest: "c", confirmed: "kvm-a" },
    { guest: "b", confirmed: "kvm-c" },
  ]);
});

test("only unused volumes are offered, and another guest's disk on request", async () => {
  const retained = [{ host: "kvm-a", host_id: 1, mode: "ex" as const, state: "live" as const }];
  const drives = [
    { target: "vda", device: "disk", source: "vg/own" },
    { target: "sda", device: "cdrom" },
  ];
  daemon.respond({
    ...guests(guest("vm1")),
    "/v1/cluster/resources": [{ name: "vm1", uuid: "vm1", drives }],
    "/v1/volumes": [
      volume("vg/new", { purpose: "unattached", holders: retained }),
      volume("vg/own", { purpose: "disk", guest: "vm1", target: "vda" }),
      volume("vg/foreign", { purpose: "disk", guest: "db", target: "vda" }),
      volume("vg/iso", { purpose: "template", template: true, tags: ["virtlvm.medium"] }),
      ...(["snapshot", "backing", "template", "leftover", "incomplete", "internal"] as const).map((purpose) =>
        volume(`vg/${purpose}`, { purpose }),
      ),
    ],
  });
  const choice = dialog().getByRole("combobox", { name: "Volume" });
  async function offered() {
    await choice.waitFor();
    return (await choice.locator("option").allInnerTexts()).slice(1);
  }
  const allow = "Allow a disk of another guest";
  await visit(page, "Guests", "vm1");
  await button(page, "Insert").click();
  assert.deepEqual(await offered(), ["vg/new", "vg/iso"]);
  await page.keyboard.press("Escape");

  await button(page, "Attach volume").click();
  assert.deepEqual(await offered(), ["vg/new"]);
  await fill(page, { [allow]: true, Volume: "vg/foreign" });
  assert.deepEqual(await offered(), ["vg/new", "vg/foreign (vda of db)"]);
  await fill(page, { [allow]: false });
  await button(page, "Show plan").and(page.locator(":disabled")).waitFor();
  await enter(page, { [allow]: true, Volume: "vg/foreign" });
  await confirm(page, "Attach volume");
  await act(page, "Attach volume", { Volume: "vg/new" });
  await act(page, "Add disk", { Size: "1G" });
  await act(row(page, "vda"), "Detach", undefined, "vda");
  assert.deepEqual(
    daemon.posted.map(({ body }) => body),
    [
      { kind: "guest.attach", args: { guest: "vm1", volume: "vg/foreign", allow_in_use: true } },
      { kind: "guest.attach", args: { guest: "vm1", volume: "vg/new" } },
      { kind: "guest.add-disk", args: { guest: "vm1", size: GiB } },
      { kind: "guest.detach", args: { guest: "vm1", disk: "vda" } },
    ],
  );
});

test("a new policy covers all guests only without guests and tags", async () => {
  daemon.respond({});
  await visit(page, "Backups");
  await act(page, "Create policy", { Name: "tagged", Directory: "/mnt", Tags: "prod" });
  await act(page, "Create policy", { Name: "all", Directory: "/mnt" });
  const selections = submitted().map((args) => ["guests" in args && args.guests, "tags" in args && args.tags]);
  assert.deepEqual(selections, [
    [[], ["prod"]],
    [["*"], false],
  ]);
});

test("the dialogs for HA and an interface send only what was changed", async () => {
  const mac = "52:54:00:00:00:01";
  daemon.respond({
    ...guests(guest("vm1", { ha: { ...ha("protected"), priority: 5 } })),
    "/v1/cluster/networks": ["br0"],
    "/v1/guests/settings": { cpus: 1, memory: GiB, protected: false, interfaces: [{ mac, network: "br0", vlan: 7 }] },
  });
  await visit(page, "Guests", "vm1");
  await act(page, "Edit HA", { Priority: "9" });
  await act(page, "Change", { Link: "down" });
  await act(page, "Change", { VLAN: "" });
  assert.deepEqual(submitted(), [
    { guest: "vm1", priority: 9 },
    { guest: "vm1", interface: mac, network: ",link=down" },
    { guest: "vm1", interface: mac, network: ",vlan=none" },
  ]);
});

const remedy = (line: string) => ({ line, argv: line.split(" ") });

test("a remedy in a result opens its plan, and other advice is only shown", async () => {
  const summary = [
    "restored guest wiki, whose agent says 'virtlvm guest stop db'",
    "to undo the restore, run 'virtlvm backup restore wiki --undo'",
    "to restore it again, run 'virtlvm backup restore wiki --keep-disks', or use --thin",
  ];
  const remedies = ["virtlvm backup restore wiki --undo", "virtlvm backup restore wiki --keep-disks"].map(remedy);
  const restored = command({ kind: "backup.restore", outcome: summary.join("; "), summary, remedies });
  daemon.respond({ "/v1/cluster/commands": [{ host: "kvm-a", commands: [restored] }] });
  await visit(page, "Commands");
  const result = row(page, "backup.restore");
  for (const line of summary) await result.getByText(line, { exact: true }).waitFor();
  assert.deepEqual(await result.getByRole("button").allInnerTexts(), ["Undo the last restore of wiki"]);
  await button(result, "Undo the last restore of wiki").click();
  await confirm(page, "Undo restore", "wiki");
  assert.deepEqual(daemon.previews, [{ kind: "backup.undo", args: { guest: "wiki" }, assume_stopped: true }]);
  assert.deepEqual(submitted(), [{ guest: "wiki" }]);
});

test("a remedy in a refusal replaces the dialog with its plan", async (t) => {
  daemon.respond(guests(stopped("vm1")));
  const line = "virtlvm guest start vm1 --on kvm-b";
  daemon.handlers["/v1/commands/plan"] = (_, response) => {
    response.statusCode = 409;
    response.end(JSON.stringify({ kind: "in_use", message: `not on kvm-a; run '${line}'`, remedies: [remedy(line)] }));
  };
  t.after(() => (daemon.handlers = {}));
  await visit(page, "Guests", "vm1");
  await button(page, "Start").click();
  await enter(page);
  await dialog().getByText(`not on kvm-a; run '${line}'`).waitFor();
  daemon.handlers = {};
  await button(dialog(), "Start vm1 on kvm-b").click();
  await confirm(page, "Start");
  assert.deepEqual(submitted(), [{ guest: "vm1", on: "kvm-b" }]);
});

function stopFirst(name: string) {
  const line = `virtlvm guest stop ${name}`;
  const note = `guest ${name} must be stopped first with '${line}'`;
  return { stop_first: { guest: name, note, remedy: remedy(line) }, notes: [note] };
}

test("the plan for a guest that must be stopped first is shown with its remedy, and cannot be confirmed", async () => {
  daemon.respond({ ...guests(guest("vm1", { state: "paused" })), "/v1/snapshots": [snapshot("good")] });
  const losses = [{ object: "guest vm1", what: "its changes since snapshot good" }];
  daemon.plan = ({ kind, assume_stopped }) =>
    kind === "snapshot.revert" && assume_stopped ? { losses, ...stopFirst("vm1") } : {};
  await visit(page, "Guests", "vm1");
  await button(page, "Revert").click();
  await dialog().getByText("its changes since snapshot good").waitFor();
  assert.equal(await dialog().getByText("guest vm1 must be stopped first").count(), 1);
  assert.equal(await dialog().getByLabel("Type vm1 to confirm").count(), 0);
  assert.ok(await button(dialog(), "Revert").isDisabled());
  await inspect(page, "stop-first");

  await button(dialog(), "Shut down vm1").click();
  await dialog().getByText("The guest is still running").waitFor({ state: "detached" });
  await confirm(page, "Shut down");
  assert.deepEqual(
    daemon.posted.map(({ body }) => body),
    [{ kind: "guest.stop", args: { guest: "vm1" } }],
  );
});

test("an action on several guests skips one that must be stopped first", async () => {
  daemon.respond(guests(guest("a"), stopped("b")));
  daemon.plan = (request) => ({ targets: [`target of ${guestOf(request)}`], ...(guestOf(request) === "a" && stopFirst("a")) });
  await visit(page, "Guests");
  await row(page, "b").waitFor();
  await page.getByLabel("Select all").check();
  await button(page.getByRole("group", { name: "Selected guests" }), "Revert").click();
  await enter(page, { Snapshot: "good" });
  await dialog().getByText("a is skipped").waitFor();
  await button(dialog(), "Shut down a").waitFor();
  await dialog().getByText("target of b", { exact: true }).waitFor();

  await dialog()
    .getByLabel(/^Type .* to confirm/)
    .fill("2 guests");
  await button(dialog(), "Revert").click();
  await dialog().getByText("Runs on", { exact: true }).waitFor({ state: "detached" });
  assert.deepEqual(submitted(), [{ guest: "b", name: "good" }]);
});
