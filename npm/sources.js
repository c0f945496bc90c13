// Loads proglog from its sources. Node.js strips no types below node_modules, where a checkout that was
// installed from a git URL is, nor with --no-strip-types, so this does it. The published package has JavaScript
// instead.
import { readFileSync } from "node:fs";
import module from "node:module";
import { fileURLToPath } from "node:url";
import { checkRuntime } from "./runtime.js";

const SOURCES = new URL("../src/", import.meta.url).href;

const require = module.createRequire(import.meta.url);

let isReady =
  process.versions.bun !== undefined ||
  (Boolean(process.features.typescript) && !SOURCES.includes("/node_modules/"));

/** The exports of a module of `src/`. */
export function load(path) {
  checkRuntime();
  if (!isReady) stripTypes();
  return require(fileURLToPath(new URL(path, SOURCES)));
}

function stripTypes() {
  isReady = true;
  module.registerHooks({
    load(url, context, next) {
      if (!url.startsWith(SOURCES) || !url.endsWith(".ts")) return next(url, context);
      return { format: "module", source: strip(fileURLToPath(url)), shortCircuit: true };
    },
  });
}

function strip(path) {
  const { emitWarning } = process;
  // Node.js warns once that this function is experimental.
  process.emitWarning = () => {};
  try {
    return module.stripTypeScriptTypes(readFileSync(path, "utf8"));
  } finally {
    process.emitWarning = emitWarning;
  }
}
