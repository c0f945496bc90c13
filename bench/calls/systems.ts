/** The servers of `npm run bench -- calls`. */
import { join, resolve } from "node:path";
import { pathOf } from "../compare/generator.ts";
import { describeProglog, runTool } from "../compare/install.ts";
import { type InstalledSystem, proglogSystem, type System } from "../compare/systems.ts";
import { ORIGIN } from "./workloads.ts";

export const GENERATOR = "calls/generator";

export function proglogForPages(name: string, executable: string): System {
  const proglog = proglogSystem(name, executable);
  return {
    ...proglog,
    configuration: "The executable, `--sync none`",
    configure: (setup, program) => [...proglog.configure(setup, program), "--cors-origins", ORIGIN],
  };
}

function onRuntime(title: string, runtime: string, ...args: string[]): System {
  const executable = resolve("node_modules/.bin", runtime);
  return {
    ...proglogForPages(`proglog-${runtime}`, executable),
    title: `proglog, ${title}`,
    configuration: "The sources, `--sync none`",
    install: () => describeProglog(executable, ...args, resolve("src/main.ts")),
  };
}

/** They run this checkout. The executable stands for Bun. */
export const OTHER_RUNTIMES: readonly System[] = [
  onRuntime("Node.js", "node"),
  onRuntime("Deno", "deno", "run", "-A"),
];

export const REFERENCE: System = {
  name: "connect-go",
  title: "connect-go",
  configuration: "Stores nothing",
  install: () => {
    const build = runTool(["go", "version", "-m", pathOf(GENERATOR)]);
    const [, go, connect] = /: go(\S+).*connectrpc\.com\/connect\/v2\sv(\S+)/s.exec(build) ?? [];
    return { command: [pathOf(GENERATOR)], version: `${connect} (Go ${go})` };
  },
  configure: ({ own }) => ["-mode=serve", `-addr=${own.client}`],
};

/** @param certs a directory that `proglog cert` has made */
export function withTls(system: InstalledSystem, certs: string): InstalledSystem {
  const flags =
    system.name === REFERENCE.name
      ? [`-certs=${certs}`]
      : ["--tls-cert", join(certs, "server.pem"), "--tls-key", join(certs, "server.key")];
  return {
    ...system,
    configure: (setup, program) => [...system.configure(setup, program), ...flags],
  };
}
