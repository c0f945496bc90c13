// Loads proglog from its sources. Node.js and Deno strip no types below node_modules, where a checkout that was
// installed from a git URL is, nor does Node.js with --no-strip-types, so this does it. The published package has
// JavaScript instead.
import { readFileSync } from "node:fs";
import module from "node:module";
import { fileURLToPath } from "node:url";
import { checkRuntime } from "./runtime.js";

const SOURCES = new URL("../src/", import.meta.url).href;

const IS_DENO = process.versions.deno !== undefined;

const ADDON_LOADER = {
  format: "commonjs",
  source: "process.dlopen(module, __filename);",
  shortCircuit: true,
};

const require = module.createRequire(import.meta.url);

let isReady =
  process.versions.bun !== undefined ||
  (Boolean(process.features.typescript) && !SOURCES.includes("/node_modules/"));

/**
 * Returns the exports of a module of `src/`. Deno 2.9 cannot `require` these modules, so there it returns a promise. Only
 * Deno's entry points await it, because a CommonJS program cannot load a module with a top-level `await`.
 */
export function load(path) {
  checkRuntime();
  if (!isReady) stripTypes();
  const url = new URL(path, SOURCES);
  return IS_DENO ? import(url.href) : require(fileURLToPath(url));
}

function stripTypes() {
  isReady = true;
  module.registerHooks({
    load(url, context, next) {
      // Once a hook is registered, Deno 2.9 runs every required file as JavaScript, even those of the application.
      if (IS_DENO && url.endsWith(".node")) return ADDON_LOADER;
      if (IS_DENO && url.endsWith(".json")) return { ...next(url, context), format: "json" };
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
