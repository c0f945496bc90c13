import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import type { Transport } from "@connectrpc/connect";
import { findList } from "../../../src/archive/format/cluster-archive.ts";
import { DirectoryStore } from "../../../src/archive/stores/directory-store.ts";
import { REMEDIES, type Remedy } from "../../../src/cli/backup/remedies.ts";
import { connect } from "../../../src/cli/client/connection.ts";
import { parseCommandLine } from "../../../src/cli/command.ts";
import { allCommands } from "../../../src/cli/command-table.ts";
import { CommandContext } from "../../../src/cli/context.ts";
import { InterruptedError } from "../../../src/cli/errors.ts";
import { eventually } from "../../support/eventually.ts";
import { runCli } from "../../support/in-process/cli.ts";
import { LocalServer, makeDirectory, removeDirectory } from "../../support/in-process/server.ts";
import { pasted } from "./shell.ts";

const COMMANDS = await allCommands();

/** A server with a continuous archive, whose path needs quotes. In a command line, `@` stands for that path. */
export class ArchivedServer {
  readonly dir: string;
  readonly archive: string;
  readonly dataDir: string;
  /** The server is named by a flag, which advised commands must repeat. */
  readonly env: Record<string, string>;
  readonly followed = new Set<Remedy>();
  clusterId = "";
  #server: LocalServer | undefined;

  private constructor(archive: string | undefined) {
    this.dir = makeDirectory();
    this.archive = archive ?? join(this.dir, "Bob's archive; (1)");
    this.dataDir = join(this.dir, "data");
    this.env = { PROGLOG_DATA_DIR: this.dataDir, PROGLOG_SERVER: "," };
  }

  /** @param archive that of another server */
  static async start(t: TestContext, archive?: string): Promise<ArchivedServer> {
    const site = new ArchivedServer(archive);
    t.after(async () => {
      await site.stop();
      removeDirectory(site.dir);
    });
    await site.open();
    site.clusterId = JSON.parse(await site.run("cluster status -o json")).clusterId;
    return site;
  }

  async open(): Promise<void> {
    const settings = { "archive-interval": "1s", "archive-verify-interval": "0s" };
    this.#server = await LocalServer.start(this.dataDir, { archive: this.archive, ...settings });
  }

  async stop(): Promise<void> {
    await this.#server?.stop();
    this.#server = undefined;
  }

  get server(): LocalServer {
    return this.#server ?? assert.fail("The server is stopped");
  }

  #words(line: string): string[] {
    const words = line.split(" ").map((word) => (word === "@" ? this.archive : word));
    return /^archive |^log |--from-dir/.test(line)
      ? words
      : [...words, "--server", this.server.address];
  }

  /** @returns standard output, followed by standard error */
  run(line: string, exitCode = 0): Promise<string> {
    return this.#run(this.#words(line), exitCode);
  }

  async #run(words: readonly string[], exitCode: number): Promise<string> {
    const { code, stdout, stderr } = await runCli(words, { env: this.env });
    assert.equal(code, exitCode, `${words.join(" ")}: ${stderr}`);
    return stdout + stderr;
  }

  /** Runs the first command that a message advises for this purpose, and confirms a deletion. */
  async follow(message: string, remedy: Remedy): Promise<string> {
    const [, line] = new RegExp(`${REMEDIES[remedy]}, run: (.*)`).exec(message) ?? [];
    this.followed.add(remedy);
    let output = "";
    for (const words of pasted(line ?? assert.fail(`No remedy "${remedy}" in: ${message}`)))
      output += await this.#run(words[1] === "delete" ? ["--yes", ...words] : words, 0);
    return output;
  }

  /** Presses Ctrl-C just before a command calls this method for this topic. @returns its messages */
  async interrupt(line: string, method: string, topic: string): Promise<string> {
    const stop = new AbortController();
    let messages = "";
    class Context extends CommandContext {
      override readonly connect: typeof connect = (...args) => {
        const { transport, ...connection } = connect(...args);
        const unary: Transport["unary"] = async (called, signal, timeoutMs, header, input) => {
          if (called.name === method && Reflect.get(input, "topic") === topic)
            stop.abort(new InterruptedError());
          stop.signal.throwIfAborted();
          return await transport.unary(called, signal, timeoutMs, header, input);
        };
        return { ...connection, transport: { ...transport, unary } };
      };
      override print(): void {}
      override sayRaw(text: string): void {
        messages += text;
      }
    }
    const request = parseCommandLine(this.#words(line), COMMANDS);
    assert.ok(request.kind === "run");
    const context = new Context(this.env, [-1, -1, -1], stop.signal, {});
    await assert.rejects(request.command.run(request.input, context), InterruptedError);
    return messages;
  }

  /** Creates a topic with one record. @returns its ID */
  async create(topic: string, value: string, ...flags: string[]): Promise<string> {
    await this.run(["topic create", topic, ...flags].join(" "));
    await this.run(`produce ${topic} --key k -m ${value}`);
    return (await this.server.topicIds()).get(topic) ?? assert.fail();
  }

  /** As {@link create}, but the topic is then only in the archive. */
  async createDeleted(topic: string, value: string, ...flags: string[]): Promise<string> {
    const id = await this.create(topic, value, ...flags);
    await this.run(`topic delete ${topic} --yes`);
    return id;
  }

  async expect(topic: string, ...values: string[]): Promise<void> {
    const { code, stdout, stderr } = await this.server.run(["consume", "--", topic]);
    assert.deepEqual([code, ...`${stdout}`.split("\n").slice(0, -1)], [0, ...values], stderr);
  }

  /** Waits until the server has archived its list of topics, and these topics at least once. */
  async untilArchived(...topics: string[]): Promise<void> {
    const ids = await this.server.topicIds();
    const store = new DirectoryStore(this.archive);
    const listed = async () => {
      const { cluster } = await findList(store, this.clusterId);
      return cluster?.topics
        .map(({ topicId }) => topicId)
        .sort()
        .join();
    };
    await eventually("the list", listed, { is: [...ids.values()].sort().join() });
    for (const topic of ["default", ...topics]) {
      const saved = new RegExp(`Z +${this.clusterId} +${ids.get(topic)}\\b`);
      await eventually(topic, async () => saved.test(await this.run("restore @ --list")));
    }
  }

  /** The paths of the objects in a directory of this cluster's archive, such as `cluster/heads`, sorted. */
  objects(directory: string): string[] {
    const path = join(this.archive, this.clusterId, directory);
    return readdirSync(path)
      .toSorted()
      .map((name) => join(path, name));
  }
}
