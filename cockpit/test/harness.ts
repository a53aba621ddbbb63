// Starts the servers and the browser of a test file. `make test-web` sets BUILD and COCKPIT_WS.
import axe from "axe-core";
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, type AddressInfo } from "node:net";
import { chromium, type Browser, type Locator, type Page } from "playwright-core";
import type { View } from "../src/route.ts";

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

const viewport = { width: 1280, height: 720 };
let browser: Browser | undefined;

export async function open(url: string): Promise<Page> {
  if (!browser) {
    const executablePath = process.env.CHROMIUM ?? execFileSync("sh", ["-c", "command -v chromium"], { encoding: "utf8" }).trim();
    const launched = await chromium.launch({ executablePath, args: ["--disable-gpu", "--disable-quic"] });
    cleanups.push(() => launched.close());
    browser = launched;
  }
  const page = await browser.newPage({ viewport, locale: "en-GB" });
  page.setDefaultTimeout(120_000); // only a failing test waits this long
  page.on("pageerror", (error) => pageErrors.push(error.message));
  page.on("dialog", (dialog) => {
    pageErrors.push(`alert: ${dialog.message()}`);
    void dialog.dismiss();
  });
  page.on("console", (message) => {
    if (message.text().includes("Content Security Policy")) pageErrors.push(message.text());
  });
  await page.addInitScript(axe.source);
  await page.goto(url);
  // Contrast must not be measured during a transition.
  await page.evaluate(() => {
    const sheet = new CSSStyleSheet();
    sheet.replaceSync("*, ::before, ::after { transition: none !important; animation: none !important }");
    document.adoptedStyleSheets = [sheet];
  });
  return page;
}

/** Shows a view without reloading the page, and closes a dialog that an earlier test has left open. */
export async function visit(page: Page, view: Capitalize<View>, name?: string) {
  await page.keyboard.press("Escape");
  await page.getByRole("navigation", { name: "Views" }).getByRole("link", { name: view }).click();
  await page.locator("nav [aria-current=page]", { hasText: view }).waitFor();
  if (name) await row(page, name).getByRole("link", { name, exact: true }).first().click();
}

export const section = (page: Page, name: string) => page.getByRole("region", { name, exact: true });

/** The table row with a cell that has exactly this text, or such a link above the tags of a guest. */
export function row(page: Page, cell: string) {
  const link = page.locator("td > a").and(page.getByText(cell, { exact: true }));
  return page.getByRole("row").filter({ has: page.getByRole("gridcell", { name: cell, exact: true }).or(link) });
}

export const button = (parent: Pick<Page, "getByRole">, name: string) => parent.getByRole("button", { name, exact: true });

/** Fills in the fields of the open dialog by their labels. */
export async function fill(page: Page, values: Record<string, string | boolean> = {}) {
  for (const [label, value] of Object.entries(values)) {
    const field = page.getByRole("dialog").getByLabel(new RegExp(`^${label}[\\s*]*$`));
    if (typeof value === "boolean") await field.setChecked(value);
    else if (await field.evaluate((element) => element.tagName === "SELECT")) await field.selectOption(value);
    else await field.fill(value);
  }
}

/** Fills in the open dialog, and asks for the plan. */
export async function enter(page: Page, values?: Record<string, string | boolean>) {
  await fill(page, values);
  await button(page, "Show plan").click();
}

/** Runs an action that has no plan, and returns the text of its outcome. */
export async function send(parent: Page | Locator, verb: string, values?: Record<string, string>) {
  const opener = button(parent, verb);
  const dialog = opener.page().getByRole("dialog");
  await opener.click();
  await fill(opener.page(), values);
  await button(dialog, verb).click();
  await button(dialog, "Done").or(dialog.getByText("Danger alert")).waitFor();
  const outcome = await dialog.innerText();
  assert.doesNotMatch(outcome, /Danger alert/);
  await button(dialog, "Done").click();
  return outcome;
}

/** Confirms the plan in the open dialog, with a name if it asks for one, and waits for all commands to succeed. */
export async function confirm(page: Page, verb: string, name?: string) {
  const dialog = page.getByRole("dialog");
  async function reach(goal: Locator) {
    await goal.or(dialog.getByText("Danger alert")).first().waitFor();
    assert.doesNotMatch(await dialog.innerText(), /Danger alert/);
  }
  await reach(dialog.getByText("Runs on", { exact: true }));
  if (name) await dialog.getByLabel(`Type ${name} to confirm`).fill(name);
  await button(dialog, verb).click();
  const done = button(dialog, "Done");
  await reach(done);
  await done.click();
}

/** Runs the action of a button. `values` is absent if it has no form. */
export async function act(parent: Page | Locator, verb: string, values?: Record<string, string | boolean>, name?: string) {
  const opener = button(parent, verb);
  await opener.click();
  if (values) await enter(opener.page(), values);
  await confirm(opener.page(), verb, name);
}

/** Downloads the file in a row. Fails with the page's message. */
export async function download(file: Locator) {
  const failure = file.page().getByRole("dialog").locator(".pf-m-danger");
  const [earlier] = await failure.allTextContents();
  const refused = failure.filter({ hasNotText: earlier }).innerText();
  const [outcome] = await Promise.all([
    Promise.race([file.page().waitForEvent("download"), refused]),
    button(file, "Download").click(),
  ]);
  if (typeof outcome === "string") throw new Error(outcome);
  return outcome;
}

/** Requires that axe-core finds nothing serious in either theme. Saves pictures if SCREENSHOTS names a directory. */
export async function inspect(page: Page, name: string) {
  const directory = process.env.SCREENSHOTS;
  const save = (variant: string) =>
    directory && page.screenshot({ path: `${directory}/${name}-${variant}.png`, fullPage: true, animations: "disabled" });
  for (const theme of ["dark", "light"] as const) {
    await page.emulateMedia({ colorScheme: theme });
    await page.locator("html.pf-v6-theme-dark").waitFor({ state: theme === "dark" ? "attached" : "detached" });
    const { violations } = await page.evaluate<axe.AxeResults>("axe.run({ resultTypes: ['violations'], preload: false })");
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
    await save(theme);
    assert.deepEqual(
      serious.flatMap(({ nodes }) => nodes.map((node) => `${name} (${theme}): ${node.html} ${node.failureSummary ?? ""}`)),
      [],
    );
  }
  if (!directory) return;
  await page.setViewportSize({ ...viewport, width: 768 });
  await save("narrow");
  await page.setViewportSize({ ...viewport, width: 390 });
  await save("phone");
  await page.setViewportSize(viewport);
}
