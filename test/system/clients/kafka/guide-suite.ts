/** Runs the examples of `docs/guides/kafka.md`. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { delimiter, dirname, join } from "node:path";
import type { ClusterProcesses } from "../../../support/child-process/cluster.ts";
import { EXECUTABLE } from "../../../support/child-process/server.ts";
import { eventually } from "../../../support/eventually.ts";
import { confluentPackages, javaCommand } from "./clients.ts";
import { RESPONSE_MS_MAX } from "./driver.ts";
import { buildGo } from "./install.ts";
import { withServers } from "./servers.ts";
import type { Suite } from "./suite.ts";

interface Program {
  readonly command: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

interface Example {
  /** The code block is marked with `example=NAME`. */
  readonly name: string;
  readonly file: string;
  /** The end of the output. */
  readonly prints: string;
  build(path: string): Promise<Program>;
}

const RECORD = "order-1 is placed\n";

const EXAMPLES: readonly Example[] = [
  {
    name: "kcat",
    file: "orders.sh",
    prints: `${RECORD}placed\n`,
    build: async (path) => ({
      command: ["sh", "-e", path],
      env: { PATH: [dirname(EXECUTABLE), process.env["PATH"]].join(delimiter) },
    }),
  },
  {
    name: "java",
    file: "Orders.java",
    prints: RECORD,
    build: async (path) => ({ command: [...(await javaCommand()), path] }),
  },
  {
    name: "python",
    file: "orders.py",
    prints: RECORD,
    build: async (path) => ({ command: ["python3", path], env: await confluentPackages() }),
  },
  {
    name: "go",
    file: "orders.go",
    prints: RECORD,
    build: async (path) => ({ command: [await buildGo("guide", path)] }),
  },
];

export const GUIDE_SUITE: Suite = {
  sizes: [1],
  async run(run) {
    const flags = exampleText("serve").trim().split(" ").slice(2);
    for (const example of EXAMPLES) {
      await run.check(example.name, () =>
        withServers(`guide-${example.name}`, { size: 1, flags }, (cluster, address) =>
          runExample(example, cluster, address),
        ),
      );
    }
  },
};

function exampleText(name: string): string {
  const block = new RegExp(`^\`\`\`\\w+ example=${name}\n(.*?)^\`\`\`$`, "ms");
  const text = block.exec(readFileSync("docs/guides/kafka.md", "utf8"))?.[1];
  return text ?? assert.fail(`The guide has no example named ${name}`);
}

async function runExample(
  example: Example,
  cluster: ClusterProcesses,
  address: string,
): Promise<void> {
  const path = join(cluster.dir, example.file);
  writeFileSync(path, exampleText(example.name).replaceAll("127.0.0.1:8400", address));

  const { command, env } = await example.build(path);
  const [program = "", ...args] = command;
  const child = spawn(program, args, {
    stdio: ["ignore", "pipe", "pipe"],
    env: { ...process.env, PROGLOG_SERVER: address, ...env },
  });
  let output = "";
  let log = "";
  child.stdout.on("data", (chunk) => (output += chunk));
  child.stderr.on("data", (chunk) => (log += chunk));
  try {
    await eventually(
      "the output",
      async () => (output.endsWith(example.prints) ? true : undefined),
      { deadlineMs: RESPONSE_MS_MAX },
    );
  } catch {
    assert.fail(`The example printed:\n${output}${log}`);
  } finally {
    child.kill("SIGKILL");
  }
}
