// Bundles the page into dist/, with the licences of the bundled packages.
import { cpSync, existsSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { build } from "esbuild";

function notice(directory: string): string {
  const about = JSON.parse(readFileSync(`${directory}/package.json`, "utf8")) as Record<string, string>;
  const file = readdirSync(directory).find((name) => /^licen[cs]e/i.test(name));
  const heading = [about.name, about.version, about.license].join(" ");
  return file ? `${heading}\n\n${readFileSync(`${directory}/${file}`, "utf8")}` : `${heading}\n`;
}

if (existsSync("dist")) rmSync("dist", { recursive: true });
const { metafile } = await build({
  entryPoints: ["src/index.tsx"],
  outdir: "dist",
  bundle: true,
  format: "esm", // noVNC has a top-level await
  splitting: true,
  minify: true,
  metafile: true,
  target: "es2022",
  loader: { ".woff2": "file", ".svg": "file" },
  assetNames: "assets/[name]",
  logLevel: "warning",
});
cpSync("public", "dist", { recursive: true });

const packages = Object.keys(metafile.inputs).flatMap((path) => /^node_modules\/(?:@[^/]+\/)?[^/]+/.exec(path) ?? []);
const fonts = "The Red Hat fonts are licensed under the SIL Open Font License 1.1.\n";
writeFileSync("dist/third-party-notices.txt", [...[...new Set(packages)].sort().map(notice), fonts].join("\n"));
