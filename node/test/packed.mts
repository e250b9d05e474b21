import { execFile } from "node:child_process";
import { readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";

import { PACKAGE_DIR, TEST_TIMEOUT } from "./helpers.mjs";

const exec = promisify(execFile);

/** Packs the package, and installs it into a new project in the empty directory `project`. */
export async function installPackedPackage(project: string): Promise<void> {
  const options = { cwd: project, timeout: 2 * TEST_TIMEOUT };
  await exec("npm", ["pack", "--silent", "--pack-destination", project, PACKAGE_DIR], options);
  const packed = readdirSync(project).find((name) => name.endsWith(".tgz")) ?? "";
  writeFileSync(join(project, "package.json"), '{ "private": true }');
  await exec("npm", ["install", "--offline", "--no-audit", "--no-fund", `./${packed}`], options);
}
