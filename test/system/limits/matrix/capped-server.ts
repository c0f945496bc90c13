import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { resolve } from "node:path";
import { KIB, MIB } from "../../../../src/base/units.ts";
import { REQUEST_LIMITS } from "../../../../src/service/limits.ts";
import { makeDirectory, removeDirectory } from "../../../support/in-process/server.ts";
import { MemoryCap } from "./memory-cap.ts";
import { withoutTestRunner } from "./probed-server.ts";
import { prepareServer, type Scale, Scene } from "./scene.ts";

/** The smallest `--memory-limit`, which `prepareServer` sets. */
export const LIMIT_BYTES = 256 * MIB;

/** Counted from the field after the name in `/proc/PID/stat`. */
const MAJOR_FAULTS_FIELD = 9;

/** The default limits of a server. */
const FULL: Scale = {
  requestBytes: REQUEST_LIMITS.requestBytesMax,
  batchRecords: REQUEST_LIMITS.batchRecordsMax,
  storedBytes: 8 * MIB,
  listItems: 1_000,
  paddingBytes: 250 * KIB,
};

/** The executable, under a memory cap of the operating system if one can be set. It needs Linux. */
export class CappedServer {
  readonly scene: Scene;
  /** Why the server has no cap; undefined if it has one. */
  readonly whyUncapped: string | undefined;
  readonly #child: ChildProcess;
  readonly #cleanUp: () => Promise<void>;

  private constructor(
    scene: Scene,
    child: ChildProcess,
    whyUncapped: string | undefined,
    cleanUp: () => Promise<void>,
  ) {
    this.scene = scene;
    this.whyUncapped = whyUncapped;
    this.#child = child;
    this.#cleanUp = cleanUp;
  }

  static async start(): Promise<CappedServer> {
    const dir = makeDirectory();
    const { externalAddress, flags, issuer } = await prepareServer(dir, FULL);
    const cap = process.env["UNCAPPED"] ? "UNCAPPED is set" : MemoryCap.create(LIMIT_BYTES);
    const command = [
      ...[resolve(process.env["PROGLOG_BIN"] ?? "dist/proglog"), "serve"],
      ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
    ];
    const [program = "", ...args] = cap instanceof MemoryCap ? cap.wrap(command) : command;
    const child = spawn(program, args, {
      stdio: ["ignore", "ignore", "pipe"],
      env: withoutTestRunner(),
    });
    const closed = once(child, "close").catch(() => {});
    const cleanUp = async () => {
      child.kill("SIGKILL");
      await closed;
      if (cap instanceof MemoryCap) cap.remove();
      removeDirectory(dir);
    };
    try {
      const scene = new Scene(await addressOf(child, closed), externalAddress, dir, issuer, FULL);
      return new CappedServer(scene, child, typeof cap === "string" ? cap : undefined, cleanUp);
    } catch (error) {
      await cleanUp();
      throw error;
    }
  }

  /** The highest resident size so far, which includes the pages of the executable. Undefined if the server has died. */
  get peakBytes(): number | undefined {
    try {
      const status = readFileSync(`/proc/${this.#child.pid}/status`, "utf8");
      const kibibytes = /^VmHWM:\s*(\d+)/m.exec(status)?.[1];
      return kibibytes === undefined ? undefined : Number(kibibytes) * KIB;
    } catch {
      return undefined;
    }
  }

  /** How often the server has waited for a page from the disk, such as one of the executable that the cap has evicted. */
  get majorFaultCount(): number | undefined {
    try {
      const stat = readFileSync(`/proc/${this.#child.pid}/stat`, "utf8");
      return Number(stat.slice(stat.lastIndexOf(")") + 2).split(" ")[MAJOR_FAULTS_FIELD]);
    } catch {
      return undefined;
    }
  }

  async stop(): Promise<void> {
    this.scene.close();
    await this.#cleanUp();
  }
}

function addressOf(child: ChildProcess, closed: Promise<unknown>): Promise<string> {
  return new Promise((resolve, reject) => {
    let output = "";
    const onData = (chunk: Buffer) => {
      output += chunk;
      const address = /^listening on (\S+)\n/m.exec(output)?.[1];
      if (address === undefined) return;
      child.stderr?.off("data", onData).resume();
      resolve(address);
    };
    child.stderr?.on("data", onData);
    void closed.then(() => reject(new Error(`The server did not start: ${output}`)));
  });
}
