import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { KIB, MIB } from "../../../../src/base/units.ts";
import { makeDirectory, removeDirectory } from "../../../support/in-process/server.ts";
import type { Omission } from "./omissions.ts";
import type { Measurement, ProbeRequest } from "./probe.ts";
import { prepareServer, type Scale, Scene } from "./scene.ts";

/** With the small budgets of `probe.ts`, a few requests of these sizes fill them. */
const SMALL: Scale = {
  requestBytes: 256 * KIB,
  batchRecords: 2_000,
  storedBytes: MIB,
  listItems: 100,
  paddingBytes: 8 * KIB,
};

/** A server in a process of its own, so that its heap has nothing of the test's clients. It needs Node.js. */
export class ProbedServer {
  readonly scene: Scene;
  readonly #child: ChildProcess;
  readonly #exited: Promise<unknown>;
  readonly #dir: string;

  private constructor(scene: Scene, child: ChildProcess, exited: Promise<unknown>, dir: string) {
    this.scene = scene;
    this.#child = child;
    this.#exited = exited;
    this.#dir = dir;
  }

  static async start(): Promise<ProbedServer> {
    const dir = makeDirectory();
    const { externalAddress, flags, issuer } = await prepareServer(dir, SMALL);
    const child = fork(new URL("probe.ts", import.meta.url), [JSON.stringify(flags)], {
      // Without background threads, a collection has freed all buffers when it returns.
      execArgv: ["--expose-gc", "--single-threaded"],
      env: withoutTestRunner(),
    });
    const exited = once(child, "exit");
    const address = await replyOf<string>(child);
    return new ProbedServer(
      new Scene(address, externalAddress, dir, issuer, SMALL),
      child,
      exited,
      dir,
    );
  }

  async stop(): Promise<void> {
    this.scene.close();
    this.#child.kill("SIGKILL");
    await this.#exited;
    removeDirectory(this.#dir);
  }

  measure(collect: "none" | "minor" | "major"): Promise<Measurement> {
    return this.#ask({ collect });
  }

  /** Makes the server leave out a charge; null restores it. */
  async omit(omit: Omission | null): Promise<void> {
    await this.#ask({ omit });
  }

  #ask(request: ProbeRequest): Promise<Measurement> {
    this.#child.send(request);
    return replyOf(this.#child);
  }
}

/** Under a test runner, a server copies every message in order to detect a use after release. */
export function withoutTestRunner(): NodeJS.ProcessEnv {
  const { NODE_ENV, NODE_TEST_CONTEXT, ...env } = process.env;
  return env;
}

function replyOf<T>(child: ChildProcess): Promise<T> {
  return new Promise((resolve, reject) => {
    const onExit = () => reject(new Error("The server has exited"));
    child.once("exit", onExit).once("message", (message) => {
      child.off("exit", onExit);
      resolve(message as T);
    });
  });
}
