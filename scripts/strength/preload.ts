/** Runs in `bun test` before the tests. It replaces sources as they load, and logs reached sites. */
import { appendFileSync, readFileSync } from "node:fs";

declare const Bun: {
  plugin(plugin: { name: string; setup(build: PluginBuilder): void }): void;
};
interface PluginBuilder {
  onLoad(options: { filter: RegExp }, load: () => { contents: string; loader: "ts" }): void;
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
    for (const [path, contents] of texts) {
      const filter = new RegExp(`^${path.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&")}$`);
      build.onLoad({ filter }, () => ({ contents, loader: "ts" }));
    }
  },
});
