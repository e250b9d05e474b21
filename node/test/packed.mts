import { execFile } from "node:child_process";
import { copyFileSync, cpSync, readdirSync, writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import { promisify } from "node:util";

import { PACKAGE_DIR, TEST_TIMEOUT, tempDir } from "./helpers.mjs";

const exec = promisify(execFile);

/**
 * Packs the package, and installs it into a new project in the empty directory `project`.
 *
 * npm is slow to compress the unoptimised addon of 80 MB. An empty file takes its place in the
 * archive, and is replaced after the installation.
 */
export async function installPackedPackage(project: string): Promise<void> {
  const source = tempDir();
  const filter = (path: string) => basename(path) !== "node_modules";
  cpSync(PACKAGE_DIR, source, { recursive: true, filter });
  for (const addon of readdirSync(join(source, "binaries"))) {
    writeFileSync(join(source, "binaries", addon), "");
  }

  const options = { cwd: project, timeout: TEST_TIMEOUT };
  // That script would build the package again.
  await exec("npm", ["pkg", "delete", "scripts.prepare"], { ...options, cwd: source });
  await exec("npm", ["pack", "--silent", "--pack-destination", project, source], options);
  const packed = readdirSync(project).find((name) => name.endsWith(".tgz")) ?? "";
  writeFileSync(join(project, "package.json"), '{ "private": true }');
  await exec("npm", ["install", "--offline", "--no-audit", "--no-fund", `./${packed}`], options);

  const installed = join(project, "node_modules/leasehold/binaries");
  for (const addon of readdirSync(installed)) {
    copyFileSync(join(PACKAGE_DIR, "binaries", addon), join(installed, addon));
  }
}
