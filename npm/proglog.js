#!/usr/bin/env node
// The command of the npm package. Old versions of Node.js must be able to parse this file and what it imports.
import { existsSync } from "node:fs";
import { createRequire } from "node:module";
import { exitIfUnsupported } from "./runtime.js";

/** Only a checkout has this script. */
const FIRST_COMMAND = new URL("../scripts/first-command.js", import.meta.url);

exitIfUnsupported();
void import(isCheckout() && !hasPackages() ? FIRST_COMMAND.href : "./start.js");

function isCheckout() {
  try {
    return existsSync(FIRST_COMMAND);
  } catch (error) {
    // Only Deno throws here. Without this permission, it cannot load the rest of the program.
    process.stderr.write(`proglog: Deno has refused a permission. ${error.message}\n`);
    return process.exit(1);
  }
}

function hasPackages() {
  const directories = createRequire(import.meta.url).resolve.paths("@bufbuild/protobuf") ?? [];
  return directories.some((directory) => existsSync(`${directory}/@bufbuild/protobuf`));
}
