// Loads proglog from its sources. Node.js and Deno strip no types below node_modules, where a checkout that was
// installed from a git URL is, nor does Node.js with --no-strip-types, so this does it. The published package has
// JavaScript instead.
import { readFileSync } from "node:fs";
import module from "node:module";
import { fileURLToPath } from "node:url";
import { checkRuntime } from "./runtime.js";
import { withCache } from "./source-cache.js";

const SOURCES = new URL("../src/", import.meta.url).href;

const IS_BUN = process.versions.bun !== undefined;
const IS_DENO = process.versions.deno !== undefined;

const ADDON_LOADER = {
  format: "commonjs",
  source: "process.dlopen(module, __filename);",
  shortCircuit: true,
};

const require = module.createRequire(import.meta.url);

let isReady =
  IS_BUN || (Boolean(process.features.typescript) && !SOURCES.includes("/node_modules/"));

/**
 * Returns the exports of a module of `src/`. Deno 2.9 cannot `require` these modules, so there it returns a promise. Only
 * Deno's entry points await it, because a CommonJS program cannot load a module with a top-level `await`.
 */
export function load(path) {
  checkRuntime();
  if (!isReady) stripTypes(strip);
  const url = new URL(path, SOURCES);
  return IS_DENO ? import(url.href) : require(fileURLToPath(url));
}

/** Makes {@link load} cache its work on Node.js. Only the command does so: a library must not write to the home directory. */
export function useCache() {
  if (IS_BUN || IS_DENO) return;
  // With NODE_COMPILE_CACHE, Node.js caches the sources that it strips itself.
  if (isReady && (module.getCompileCacheDir() !== undefined || hasPreload())) return;
  const cached = withCache(strip, process.env);
  if (cached !== undefined) stripTypes(cached);
}

/** A preloaded module may register hooks, which ours would bypass. */
function hasPreload() {
  const options = [...process.execArgv, process.env.NODE_OPTIONS].join(" ");
  return /(^|[\s"])(-r|--require|--import|--(experimental[-_])?loader)\b/.test(options);
}

function stripTypes(stripSource) {
  isReady = true;
  module.registerHooks({
    load(url, context, next) {
      // Once a hook is registered, Deno 2.9 runs every required file as JavaScript, even those of the application.
      if (IS_DENO && url.endsWith(".node")) return ADDON_LOADER;
      if (IS_DENO && url.endsWith(".json")) return { ...next(url, context), format: "json" };
      if (!url.startsWith(SOURCES) || !url.endsWith(".ts")) return next(url, context);
      const path = fileURLToPath(url);
      try {
        const source = stripSource(readFileSync(path, "utf8"));
        return { format: "module", source, shortCircuit: true };
      } catch (cause) {
        // A syntax error has only the number of its line.
        throw new Error(`Cannot load ${path}`, { cause });
      }
    },
  });
}

function strip(source) {
  const { emitWarning } = process;
  // Node.js warns once that this function is experimental.
  process.emitWarning = () => {};
  try {
    return module.stripTypeScriptTypes(source);
  } finally {
    process.emitWarning = emitWarning;
  }
}
