// download.ts RUN_DIR GUEST DIRECTORY FILE DESTINATION
// For the scenario TestLinuxFiles: downloads a top-level directory of a guest's latest backup, and a file in it, from a real host.
import { button, download, open, row, serve, stopAll, visit } from "./harness.ts";

const [runDir = "", guest = "", directory = "", file = "", destination = ""] = process.argv.slice(2);

try {
  const page = await open((await serve("cockpit.sh", runDir)).url);
  page.setDefaultTimeout(900_000);
  await visit(page, "Backups", guest);
  await button(page, "Files").first().click();
  await (await download(row(page, directory))).saveAs(`${destination}/directory.tar`);
  await button(page, directory).click();
  await (await download(row(page, file))).saveAs(`${destination}/file`);
  console.log(await page.getByRole("dialog").innerText());
  await visit(page, "Guests");
  await row(page, guest).waitFor();
} finally {
  await stopAll();
}
