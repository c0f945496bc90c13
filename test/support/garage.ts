import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import { freePort } from "./free-port.ts";

const START_MS_MAX = 30_000;

export interface Key {
  readonly id: string;
  readonly secret: string;
}

/** A real service with Amazon S3's API on this machine: Garage, with one node and one bucket. */
export class Garage {
  static readonly region = "garage";
  readonly bucket = "backups";
  /** Of the owner of the bucket. */
  readonly key: Key;
  readonly #dir: string;
  readonly #process: ChildProcess;
  readonly #host: string;
  readonly port: number;

  private constructor(dir: string, host: string, port: number, process: ChildProcess, key: Key) {
    this.#dir = dir;
    this.#host = host;
    this.port = port;
    this.#process = process;
    this.key = key;
  }

  /** @param host the local address on which it serves the bucket */
  static async start(host = "127.0.0.1"): Promise<Garage> {
    const dir = mkdtempSync(join(tmpdir(), "proglog-garage-"));
    const [port, rpcPort] = [await freePort(), await freePort()];
    const config = join(dir, "garage.toml");
    writeFileSync(
      config,
      [
        `metadata_dir = "${dir}/meta"`,
        `data_dir = "${dir}/data"`,
        'db_engine = "sqlite"',
        "replication_factor = 1",
        'compression_level = "none"',
        `rpc_bind_addr = "127.0.0.1:${rpcPort}"`,
        `rpc_public_addr = "127.0.0.1:${rpcPort}"`,
        `rpc_secret = "${randomBytes(32).toString("hex")}"`,
        "[s3_api]",
        `s3_region = "${Garage.region}"`,
        `api_bind_addr = "${host}:${port}"`,
      ].join("\n"),
    );
    const child = spawn("garage", ["-c", config, "server"], { stdio: "ignore" });
    const garage = new Garage(dir, host, port, child, newKey());
    try {
      await garage.#prepare();
      return garage;
    } catch (error) {
      await garage.stop();
      throw error;
    }
  }

  async #prepare(): Promise<void> {
    const endMs = performance.now() + START_MS_MAX;
    let node = "";
    while (node === "") {
      try {
        this.#run("status");
        node = this.#run("node", "id", "--quiet").split("@")[0] ?? "";
      } catch (error) {
        if (performance.now() > endMs) throw error;
        await setTimeout(50);
      }
    }
    this.#run("layout", "assign", "--zone", "here", "--capacity", "1G", node);
    this.#run("layout", "apply", "--version", "1");
    this.#run("bucket", "create", this.bucket);
    this.#import(this.key);
    this.#run("bucket", "allow", "--read", "--write", "--owner", this.bucket, "--key", this.key.id);
  }

  /** The environment in which proglog uses the bucket as its owner. */
  get variables() {
    return {
      AWS_ENDPOINT_URL_S3: `http://${this.#host}:${this.port}`,
      AWS_ACCESS_KEY_ID: this.key.id,
      AWS_SECRET_ACCESS_KEY: this.key.secret,
    };
  }

  /**
   * Changes a bit in each of Garage's own data files that contains `text`. Objects below 3 KiB have no such file.
   * @returns their number
   */
  corrupt(text: string): number {
    let count = 0;
    for (const entry of readdirSync(join(this.#dir, "data"), {
      recursive: true,
      withFileTypes: true,
    })) {
      if (!/^[0-9a-f]{64}$/.test(entry.name)) continue;
      const path = join(entry.parentPath, entry.name);
      const bytes = readFileSync(path);
      const at = bytes.indexOf(text);
      if (at < 0) continue;
      bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
      writeFileSync(path, bytes);
      count += 1;
    }
    return count;
  }

  /** A key that may only read the bucket. */
  makeReader(): Key {
    const key = newKey();
    this.#import(key);
    this.#run("bucket", "allow", "--read", this.bucket, "--key", key.id);
    return key;
  }

  #import({ id, secret }: Key): void {
    this.#run("key", "import", "--yes", id, secret);
  }

  #run(...args: string[]): string {
    const flags = ["-c", join(this.#dir, "garage.toml")];
    return execFileSync("garage", [...flags, ...args], {
      encoding: "utf8",
      stdio: ["ignore", "pipe", "pipe"],
    });
  }

  async stop(): Promise<void> {
    const ended = new Promise((done) => this.#process.once("exit", done));
    if (this.#process.exitCode === null && this.#process.kill("SIGKILL")) await ended;
    rmSync(this.#dir, { recursive: true, force: true });
  }
}

function newKey(): Key {
  return { id: `GK${randomBytes(12).toString("hex")}`, secret: randomBytes(32).toString("hex") };
}
