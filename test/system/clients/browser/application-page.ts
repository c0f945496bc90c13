import { execFileSync } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";

/**
 * Makes a script of what a test calls and what the guide shows for tabs, and the script of their worker.
 * @param dir gets their sources
 */
export function bundleApplication(url: string, dir: string, outdir: string): void {
  const document = readFileSync("docs/guides/browsers.md", "utf8");
  const [worker = "", page = ""] = [...document.matchAll(/^```js\n(.*?)^```$/gms)].map(
    ([, script = ""]) => script,
  );
  const shown = page.replace("http://log.example.com:8400", url);
  const module = resolve("test/system/clients/browser/application.ts");
  const scripts = {
    "log-worker.js": worker,
    "application.js": `${shown}
import { application } from "${module}";
Object.assign(globalThis, application, { log });
`,
  };
  for (const [name, script] of Object.entries(scripts)) writeFileSync(join(dir, name), script);
  const entries = Object.keys(scripts).map((name) => join(dir, name));
  const flags = ["--target=browser", "--minify", `--outdir=${outdir}`];
  execFileSync("node_modules/.bin/bun", ["build", ...entries, ...flags], { stdio: "pipe" });
}

export async function activeCalls(url: string, method: string): Promise<number> {
  const metrics = await (await fetch(`${url}/metrics`)).text();
  const line = `proglog_rpc_calls_active{rpc_method="proglog.v1.${method}"} `;
  return Number(metrics.split(line)[1]?.split("\n")[0]);
}
