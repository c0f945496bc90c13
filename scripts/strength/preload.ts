/** Runs in `bun test` before the tests. It replaces sources as they load, and logs reached sites. */
import { appendFileSync, readFileSync } from "node:fs";

declare const Bun: {
  plugin(plugin: { name: string; setup(build: PluginBuilder): void }): void;
};
interface PluginBuilder {
  onLoad(
    options: { filter: RegExp },
    load: (file: { path: string }) => { contents: string; loader: "ts" },
  ): void;
}

const { STRENGTH_TEXTS: textsPath = "", STRENGTH_LOG: logPath = "" } = process.env;
const texts: [path: string, text: string][] = JSON.parse(readFileSync(textsPath, "utf8"));
const reached = texts.map(() => new Set<number>());

function reachSite(sourceIndex: number, siteIndex: number): void {
  if (reached[sourceIndex]?.has(siteIndex)) return;
  reached[sourceIndex]?.add(siteIndex);
  appendFileSync(logPath, `${sourceIndex} ${siteIndex}\n`);
}

Object.assign(globalThis, { reachSite });
Bun.plugin({
  name: "replace sources",
  setup(build) {
    // Tests that import "proglog" would otherwise get the compiled library, which has no mutant.
    build.onLoad({ filter: /\/npm\/gen\/sdk\/.*\.js$/ }, ({ path }) => {
      const source = path.replace("/npm/gen/", "/src/").replace(/js$/, "ts");
      return { contents: `export * from ${JSON.stringify(source)};`, loader: "ts" };
    });
    for (const [path, contents] of texts) {
      const filter = new RegExp(`^${path.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&")}$`);
      build.onLoad({ filter }, () => ({ contents, loader: "ts" }));
    }
  },
});
