// hosts.ts STEP URL
// The browser's part of the scenarios of TestCockpit, which prepare real hosts and check them afterwards. PASSWORD is that of all users.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import type { Page } from "playwright-core";
import { act, button, download, enter, open, row, section, stopAll, visit } from "./harness.ts";

const [step = "", url = ""] = process.argv.slice(2);
const password = process.env.PASSWORD ?? "";

async function logIn(page: Page, user: string) {
  await page.getByLabel("User name").fill(user);
  await page.locator("#login-password-input").fill(password);
  await button(page, "Log in").click();
  await page.getByRole("link", { name: "Cluster" }).click();
  await page.frameLocator("iframe[name$='/virtlvm']").getByText("Connected to kvm-a").waitFor();
}

async function gainAdministrativeAccess(page: Page) {
  await button(page, "Limited access").click();
  await page.getByRole("dialog").locator("input[type=password]").fill(password);
  await button(page, "Authenticate").click();
  await button(page, "Administrative access").or(page.getByText("You now have administrative access")).first().waitFor();
}

/** Shows the page of the session without Cockpit's frame. */
const leaveShell = (page: Page) => page.goto(`${url}/cockpit/@localhost/virtlvm/index.html`);

/** The guest answers a key by leaving its text mode. */
async function typeIntoConsole(page: Page, guest: string) {
  await visit(page, "Guests");
  await button(row(page, guest), "Console").click();
  await page.locator("canvas[width='720']").press("x");
  await page.locator("canvas[width='640'][height='480']").waitFor();
  await button(page, "Close").click();
}

/** Submits what the page does not offer through the user's session, and returns the status of the response. */
const submitReboot = (page: Page, guest: string) =>
  page.evaluate(
    (body) =>
      new Promise((resolve) => {
        cockpit
          .http("/run/virtlvm/virtlvm-ro.sock", {})
          .request({ method: "POST", path: "/v1/commands", body, headers: { "Content-Type": "application/json" } })
          .done(resolve)
          .fail(({ status }) => resolve(status));
      }),
    JSON.stringify({ kind: "guest.reboot", args: { guest } }),
  );

const steps: Record<string, (page: Page) => Promise<void>> = {
  async delegate(page) {
    await logIn(page, "alice");
    await leaveShell(page);
    await row(page, "ck-red").getByText("kvm-b").waitFor();
    assert.deepEqual(await page.getByRole("link").allInnerTexts(), ["Guests", "Log", "ck-red"]);
    await typeIntoConsole(page, "ck-red");
    await visit(page, "Guests", "ck-red");
    await act(page, "Reboot");
    await act(page, "Create snapshot", { Name: "mine" });
    await act(section(page, "Snapshots"), "Delete", undefined, "mine");

    await page.evaluate(() => (location.hash = "#/guests?name=ck-blue"));
    await page.getByText("None of your groups has a grant for this guest").waitFor();
    assert.equal(await submitReboot(page, "ck-blue"), 403);
    await visit(page, "Log");
    await row(page, "guest.reboot")
      .filter({ hasText: /alice.*ck-red.*succeeded/ })
      .waitFor();
  },

  async administrator(page) {
    await logIn(page, "admin");
    await gainAdministrativeAccess(page);
    await leaveShell(page);
    await visit(page, "Access");
    await act(page, "Grant", { "Unix group": "red", Tag: "red" });
    await typeIntoConsole(page, "ck-red");
    await visit(page, "Guests", "ck-red");
    await act(page, "Add disk", { Size: "32M" });
    await section(page, "Disks").getByText("vg_san/ck-red-vdb").waitFor();
    await button(page, "Edit settings").click();
    await enter(page, { Memory: "100T" });
    await page.getByText("no host has more than").waitFor();

    await visit(page, "Log");
    await row(page, "guest.add-disk").getByRole("link").first().click();
    await page
      .getByRole("region")
      .filter({ hasText: /Started by\s*admin/ })
      .waitFor();
  },

  async files(page) {
    await logIn(page, "admin");
    await gainAdministrativeAccess(page);
    await leaveShell(page);
    await visit(page, "Backups", "ck-data");
    await button(page, "Files").click();
    await button(page, "srv").click({ timeout: 900_000 }); // the appliance boots without KVM
    const file = await (await download(row(page, "numbers"))).path();
    assert.equal(readFileSync(file, "utf8"), Array.from({ length: 100_000 }, (_, i) => `${i + 1}\n`).join(""));
    await visit(page, "Guests");
    await row(page, "ck-data").waitFor();
  },
};

try {
  const run = steps[step] ?? assert.fail(`there is no step ${step}`);
  const page = await open(url);
  await run(page).catch(async (error: unknown) => {
    console.error(`Chromium shows:\n${await page.locator("body").innerText()}`);
    throw error;
  });
} finally {
  await stopAll();
}
