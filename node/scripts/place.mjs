/**
 * Usage: `place.mjs BUILD_DIR`
 *
 * Copies the native module that cargo built into the package. It also copies the licences next to
 * package.json, because npm packs neither symbolic links nor files outside the package directory.
 *
 * The module is copied and then renamed, because a running process may have the old one loaded. The
 * temporary file is outside `binaries`, so that an interrupted run leaves nothing that npm would pack.
 */

import { copyFileSync, mkdirSync, renameSync } from "node:fs";
import { join } from "node:path";

const { platform, arch, pid } = process;
const folder = process.argv[2];
if (folder === undefined) {
  console.error("usage: place.mjs BUILD_DIR");
  process.exit(64);
}
process.report.excludeNetwork = true;
const libc = process.report.getReport().header.glibcVersionRuntime === undefined ? "musl" : "gnu";
const suffix = platform === "linux" ? `-${libc}` : "";
const libraries = { darwin: "libleasehold_node.dylib", win32: "leasehold_node.dll" };
const built = libraries[platform] ?? "libleasehold_node.so";

const home = join(import.meta.dirname, "..");
const binaries = join(home, "binaries");
const target = join(binaries, `leasehold-${platform}-${arch}${suffix}.node`);
mkdirSync(binaries, { recursive: true });
copyFileSync(join(folder, built), `${binaries}.${pid}`);
renameSync(`${binaries}.${pid}`, target);
for (const name of ["LICENSE-MIT", "LICENSE-APACHE"]) {
  copyFileSync(join(home, "..", name), join(home, name));
}
console.log(target);
