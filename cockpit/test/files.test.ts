// The files of a backup, against a stub of the API. TestLinuxFiles and TestCockpit use real hosts.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import type { ServerResponse } from "node:http";
import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import type { Schemas } from "../src/api/types.ts";
import { button, download, inspect, open, row, serve, stopAll, visit } from "./harness.ts";
import { GiB, guest, StubDaemon } from "./stub.ts";

const directory = mkdtempSync("/tmp/virtlvm-web.");
const daemon = new StubDaemon(`${directory}/virtlvm.sock`);
const content = randomBytes(3 << 20);
const markup = "<img src=x onerror=alert(1)>";
let page: Page;
let downloads = 0;
/** Why the session has ended, if it has. */
let ended = "";
let session = {};
let extracted: unknown;

const entry = (path: string, type: Schemas["GuestFileType"] = "file") => ({ path, type, size: 1, mode: "0644", uid: 0, gid: 0 });
const names = [markup, "two\nlines", "..%FF 100%25", "damaged", "unreadable", "endless"];

function refuse(response: ServerResponse, message: string) {
  return response.writeHead(400).end(JSON.stringify({ kind: "bad_request", message }));
}

function extract(request: Schemas["FilesExtractRequest"], response: ServerResponse) {
  extracted = request;
  switch (request.paths[0]) {
    case "/srv/unreadable":
      return refuse(response, "Structure needs cleaning");
    case "/srv/damaged":
      ended = "the image does not match its checksum";
      return response.write(content, () => response.destroy());
    case "/srv/endless":
      return response.write(content);
    default:
      response.write(content);
      return response.end();
  }
}

const closing = new EventTarget();
daemon.handlers = {
  "/v1/backup/files/open": (body, response) => {
    const locked = !(body as Schemas["FilesOpenRequest"]).keys?.includes("secret");
    session = { session: "one", filesystems: [{ device: locked ? "/dev/sdb" : "/dev/vg/data", type: "xfs", locked }] };
    ended = "";
    response.end(JSON.stringify(session));
  },
  "/v1/backup/files/check": (_, response) => (ended ? refuse(response, ended) : response.end(JSON.stringify(session))),
  "/v1/backup/files/close": (_, response) => response.end("{}", () => closing.dispatchEvent(new Event("close"))),
  "/v1/backup/files/list": (body, response) => {
    const { path, filesystem } = body as Schemas["FilesListRequest"];
    const files = path === "/" ? [entry(filesystem ? "/data" : "/srv", "directory")] : names.map((name) => entry(`/srv/${name}`));
    response.end(JSON.stringify({ path, files }));
  },
  "/v1/backup/files/extract": (body, response) => extract(body as Schemas["FilesExtractRequest"], response),
};

before(async () => {
  const backup = { id: "second", parent: "pruned", guest: "db", uuid: "db", size: 1, retired_size: GiB, disks: [] };
  daemon.respond({
    "/v1/cluster/guests": { host: "kvm-a", guests: [guest("db")] },
    "/v1/backup/status": [{ guest: "db", uuid: "db", state: "no policy" }],
    "/v1/backups": [{ host: "kvm-a", dir: "/mnt", backups: [{ ...backup, type: "incremental" }] }],
  });
  await daemon.start();
  page = await open((await serve("cockpit.sh", directory)).url);
  page.on("download", () => downloads++);
});
after(async () => {
  await daemon.stop();
  rmSync(directory, { recursive: true });
  await stopAll();
});

test("the oldest backup can be an increment on pruned ones", async () => {
  await visit(page, "Backups", "db");
  await page.getByText("1 B on top of 1 GiB from pruned backups").waitFor();
});

test("a directory and a file are downloaded, and names stay names", async () => {
  await button(page, "Files").click();
  assert.equal((await download(row(page, "srv"))).suggestedFilename(), "srv.tar");
  assert.deepEqual(extracted, { session: "one", filesystem: "", paths: ["/srv"], content: false });
  await button(page, "srv").click();
  await row(page, markup).waitFor();
  await row(page, "two\\nlines").waitFor();
  await inspect(page, "backup-files");
  const file = await download(row(page, "..\\xff 100%"));
  assert.ok(readFileSync(await file.path()).equals(content));
  assert.deepEqual(extracted, { session: "one", filesystem: "", paths: ["/srv/..%FF 100%25"], content: true });
});

test("a download that fails or is cancelled saves nothing, and the next one opens the backup again", async () => {
  downloads = 0;
  await button(row(page, "endless"), "Download").click();
  await page.getByText(/Downloading: [1-9]/).waitFor();
  await button(page, "Cancel").click();
  await assert.rejects(download(row(page, "unreadable")), /Structure needs cleaning/);
  await assert.rejects(download(row(page, "damaged")), /does not match its checksum/);
  await download(row(page, markup));
  assert.equal(downloads, 1);
});

test("a passphrase reveals a file system, and the session ends with the dialog", async () => {
  await page.getByLabel("Passphrase for /dev/sdb").fill("secret");
  await button(page, "Unlock").click();
  await page.getByLabel("File system").selectOption("/dev/vg/data");
  await row(page, "data").waitFor();
  await Promise.all([once(closing, "close"), button(page, "Close").click()]);
});
