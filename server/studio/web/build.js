// Builds the page into `../assets`, which the crate embeds. With `--check` it only compares.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename } from "node:path";
import { buildSync } from "esbuild";

const DOWNLOAD_BYTES_MAX = 300_000;

const { outputFiles } = buildSync({
  entryPoints: [
    { in: "src/main.tsx", out: "studio" },
    { in: "src/styles/all.css", out: "studio" },
  ],
  outdir: "../assets",
  bundle: true,
  minify: true,
  lineLimit: 500,
  format: "esm",
  target: "es2022",
  write: false,
});

function licenseOf(library) {
  const { version } = JSON.parse(readFileSync(`node_modules/${library}/package.json`, "utf8"));
  return `${library} ${version}\n\n${readFileSync(`node_modules/${library}/LICENSE`, "utf8")}`;
}

const libraries = Object.keys(JSON.parse(readFileSync("package.json", "utf8")).dependencies);
const files = new Map([
  ...outputFiles.map((file) => [basename(file.path), file.text]),
  ["index.html", readFileSync("src/index.html", "utf8")],
  ["icon.svg", readFileSync("src/icon.svg", "utf8")],
  ["licenses.txt", libraries.map(licenseOf).join("\n\n")],
]);

mkdirSync("../assets", { recursive: true });
for (const [name, text] of files) {
  if (!process.argv.includes("--check")) {
    writeFileSync(`../assets/${name}`, text);
  } else if (readFileSync(`../assets/${name}`, "utf8") !== text) {
    throw new Error(`assets/${name} is out of date: run "npm run build"`);
  }
}

const bytes = Buffer.byteLength([...files.values()].join(""));
console.log(`The page has ${bytes} bytes.`);
if (bytes > DOWNLOAD_BYTES_MAX) throw new Error(`that is more than ${DOWNLOAD_BYTES_MAX}`);
