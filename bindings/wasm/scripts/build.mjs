/**
 * `build.mjs BINDGEN MODULE`: builds dist/ from the WebAssembly module that cargo built, and prints
 * the module's size.
 *
 * The API is Node's: its sources are copied to src/shared, with this package's platform.ts.
 */

import { execFileSync } from "node:child_process";
import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { gzipSync } from "node:zlib";

/** Chromium refuses to compile a larger module synchronously on the main thread. */
const MAX_MODULE_BYTES = 8 * 2 ** 20;

if (process.argv.length !== 4) {
  console.error("usage: build.mjs BINDGEN MODULE");
  process.exit(64);
}
const [bindgen, module] = process.argv.slice(2).map((path) => resolve(path));
process.chdir(resolve(import.meta.dirname, ".."));
const run = (program, ...args) => execFileSync(program, args, { stdio: "inherit" });

for (const directory of ["dist", "src/shared", "src/generated"]) {
  rmSync(directory, { recursive: true, force: true });
}

cpSync("../../node/src", "src/shared", { recursive: true, filter: (it) => !it.endsWith(".mts") });
writeFileSync("src/shared/platform.ts", 'export * from "../platform.js";\n');
for (const name of ["helpers.mts", "scenario-runner.mts", "scenario-recipes.mts"]) {
  const source = readFileSync(`../../node/test/${name}`, "utf8");
  writeFileSync(`test/${name}`, source.replaceAll('from "leasehold"', 'from "leasehold-wasm"'));
}

run(bindgen, module, "src/generated");
const bytes = readFileSync("src/generated/leasehold_bg.wasm");
if (bytes.length > MAX_MODULE_BYTES) {
  console.error(`${module} is too large for a browser, at ${bytes.length} bytes: optimize it more`);
  process.exit(1);
}
writeFileSync(
  "src/generated/base64.ts",
  `export default "${bytes.toString("base64")}" as string;\n`,
);
run("node_modules/.bin/tsc");
for (const name of ["leasehold.js", "leasehold.d.ts", "leasehold_bg.wasm"]) {
  cpSync(`src/generated/${name}`, `dist/generated/${name}`);
}
for (const name of ["LICENSE-MIT", "LICENSE-APACHE"]) {
  cpSync(`../../${name}`, name);
}

const kB = (data) => Math.round(data.length / 1000);
console.log(`leasehold_bg.wasm: ${kB(bytes)} kB, ${kB(gzipSync(bytes, { level: 9 }))} kB gzipped`);
