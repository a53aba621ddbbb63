// Starts the servers and the browser of a test file. `make test-web` sets BUILD and COCKPIT_WS.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { chromium, type Browser, type Page } from "playwright-core";

const cleanups: (() => Promise<unknown>)[] = [];
const pageErrors: string[] = [];

/** Stops everything that this module has started. Fails if a page threw, opened an alert or broke its security policy. */
export async function stopAll() {
  for (const cleanup of cleanups.reverse()) await cleanup();
  assert.deepEqual(pageErrors, []);
}

async function freePort(): Promise<string> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  await once(server.close(), "close");
  return String(port);
}

/** Runs a script of test/demo until it has printed the page's URL. */
export async function serve(script: "web.sh" | "cockpit.sh", argument: string, env: Record<string, string> = {}) {
  const child = spawn(`../test/demo/${script}`, [argument, await freePort()], {
    env: { ...process.env, ...env },
    stdio: ["ignore", "pipe", "inherit"],
  });
  const exited = once(child, "exit");
  cleanups.push(() => {
    child.kill();
    return exited;
  });
  let output = "";
  for await (const chunk of child.stdout.iterator({ destroyOnReturn: false })) {
    output += String(chunk);
    const [, url] = /^(http:\S+)\n/m.exec(output) ?? [];
    if (url) return { url, output };
  }
  throw new Error(`${script} ended without a URL: ${output}`);
}

let browser: Browser | undefined;

export async function open(url: string): Promise<Page> {
  if (!browser) {
    const executablePath = process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
    const launched = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
    cleanups.push(() => launched.close());
    browser = launched;
  }
  const page = await browser.newPage({ viewport: { width: 1200, height: 720 }, locale: "en-GB" });
  page.setDefaultTimeout(120_000); // only a failing test waits this long
  page.on("pageerror", (error) => pageErrors.push(error.message));
  page.on("dialog", (dialog) => {
    pageErrors.push(`alert: ${dialog.message()}`);
    void dialog.dismiss();
  });
  page.on("console", (message) => {
    if (message.text().includes("Content Security Policy")) pageErrors.push(message.text());
  });
  await page.goto(url);
  return page;
}

/** Shows a view without reloading the page, and closes a dialog that an earlier test has left open. */
export async function visit(page: Page, view: "Overview" | "Guests" | "Volumes" | "Commands", name?: string) {
  await page.keyboard.press("Escape");
  await page.getByRole("navigation", { name: "Views" }).getByRole("link", { name: view }).click();
  if (name) await page.getByRole("link", { name, exact: true }).click();
}

export const section = (page: Page, name: string) => page.getByRole("region", { name, exact: true });

/** The table row with a cell that has exactly this text. */
export const row = (page: Page, cell: string) =>
  page.getByRole("row").filter({ has: page.getByRole("gridcell", { name: cell, exact: true }) });

export const button = (parent: Pick<Page, "getByRole">, name: string) => parent.getByRole("button", { name, exact: true });

/** Confirms the plan in the open dialog and waits for the command to succeed. */
export async function confirm(page: Page, verb: string) {
  const dialog = page.getByRole("dialog");
  await dialog.getByText(/Runs on|Danger alert/).waitFor();
  assert.match(await dialog.innerText(), /Runs on/);
  await button(dialog, verb).click();
  await dialog
    .getByText(/The command succeeded|Danger alert/)
    .first()
    .waitFor();
  assert.match(await dialog.innerText(), /The command succeeded/);
  await button(dialog, "Done").click();
}

/** Saves a picture if SCREENSHOTS names a directory. */
export async function screenshot(page: Page, name: string) {
  const directory = process.env.SCREENSHOTS;
  if (directory) await page.screenshot({ path: `${directory}/${name}.png`, fullPage: true, animations: "disabled" });
}
