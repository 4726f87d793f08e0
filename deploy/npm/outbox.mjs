#!/usr/bin/env node
// Runs the program in this platform's package, which is an optional dependency of this one.
import { accessSync, constants, readFileSync } from "node:fs";
import { createRequire } from "node:module";

/** @param {string} message @returns {never} */
function fail(message) {
  console.error(`error: ${message}`);
  process.exit(1);
}

function findProgram() {
  const platform = `${process.platform}-${process.arch}`;
  const name = `@ordered-outbox/cli-${platform}`;
  const { version, optionalDependencies } = JSON.parse(readFileSync(new URL("package.json", import.meta.url), "utf8"));
  if (!(name in optionalDependencies)) {
    fail(`outbox is built for Linux and macOS on x64 and arm64, not for ${platform}. Use a container or WSL.`);
  }
  let program;
  try {
    program = createRequire(import.meta.url).resolve(`${name}/bin/outbox`);
  } catch {
    fail(
      `${name} ${version}, which contains the program, is not installed. Install ordered-outbox-cli again on ` +
        "this machine, without --omit=optional; if you install from files, name that package's file too. " +
        "On Linux it needs glibc, which Alpine lacks.",
    );
  }
  try {
    accessSync(program, constants.X_OK);
  } catch {
    fail(`${program} is not executable. Install it again, on a file system that allows programs.`);
  }
  return program;
}

const program = findProgram();
// npm only warns about `engines`.
if (!process.execve) fail(`Node.js ${process.versions.node} is too old. Install Node.js 26 or later.`);
// Replacing this process leaves no signal or exit status to forward.
try {
  process.execve(program, [program, ...process.argv.slice(2)], process.env);
} catch (error) {
  fail(`cannot start the program: ${/** @type {Error} */ (error).message}. On Linux it needs glibc.`);
}
