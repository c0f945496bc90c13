import assert from "node:assert/strict";
import type { TestContext } from "node:test";
import {
  makeDirectory,
  removeDirectory,
  ServerProcess,
} from "../../../support/child-process/server.ts";
import { lastingAddress } from "../../../support/free-port.ts";

/** A client library that is called in one way. */
export interface Client {
  readonly name: string;
  /** Those of `../README.md` that it can pass. */
  readonly checks: readonly string[];
  /**
   * Rejects when the check fails.
   * @param restart resolves when the server has been killed and started again at the same place
   */
  run(check: string, restart: () => Promise<void>): Promise<void>;
}

/** The executable with an empty directory, for all clients of a test. */
export class SharedServer {
  readonly #dir: string;
  readonly #flags: readonly string[];
  #server: ServerProcess;

  private constructor(dir: string, flags: readonly string[], server: ServerProcess) {
    this.#dir = dir;
    this.#flags = flags;
    this.#server = server;
  }

  /** It ends with the test. */
  static async start(t: TestContext, more: readonly string[] = []): Promise<SharedServer> {
    const dir = makeDirectory("clients");
    const flags = [...more, ...(await lastingAddress())];
    const shared = new SharedServer(dir, flags, await ServerProcess.start(dir, { flags }));
    t.after(async () => {
      await shared.#server.kill();
      removeDirectory(dir);
    });
    return shared;
  }

  get address(): string {
    return this.#server.address;
  }

  async #restart(): Promise<void> {
    await this.#server.kill();
    this.#server = await ServerProcess.start(this.#dir, { flags: this.#flags });
  }

  /**
   * Makes a test of each check of each client. They come one after the other, but for `reconnect`: the server dies
   * once, for all clients. In the end it has to stop when it is told to.
   */
  async check(t: TestContext, clients: readonly Client[]): Promise<void> {
    const never = () => Promise.reject(new Error("Only reconnect has the server restarted"));
    for (const { name, checks, run } of clients) {
      await t.test(name, async (t) => {
        for (const check of checks) {
          if (check !== "reconnect") await t.test(check, () => run(check, never));
        }
      });
    }
    const last = clients.filter(({ checks }) => checks.includes("reconnect"));
    const runs = last.map(
      ({ run }) =>
        (restart: () => Promise<void>) =>
          run("reconnect", restart),
    );
    const results = await withOneRestart(runs, () => this.#restart());
    for (const [at, { name }] of last.entries()) {
      await t.test(`${name}: reconnect`, () => results[at]);
    }
    await t.test("the server stops", async () => {
      assert.equal(await this.#server.stop(), 0, this.#server.errors);
    });
  }
}

/** Calls `restart` once, when every run has asked for it or has ended. @returns what became of each run */
async function withOneRestart(
  runs: readonly ((restart: () => Promise<void>) => Promise<void>)[],
  restart: () => Promise<void>,
): Promise<readonly Promise<void>[]> {
  const restarted = Promise.withResolvers<void>();
  const missing = new Set(runs);
  const results = runs.map((run) => {
    const arrive = () => {
      if (missing.delete(run) && missing.size === 0)
        restart().then(restarted.resolve, restarted.reject);
      return restarted.promise;
    };
    return run(arrive).finally(() => void arrive());
  });
  await Promise.allSettled(results);
  return results;
}
