import { TestedServer } from "../tested-server.ts";
import { CliProcess, type CliResult } from "./cli.ts";

/** `proglog serve` in a process of its own. */
export class RealServer extends TestedServer {
  readonly process: CliProcess;

  private constructor(process: CliProcess, address: string, dataDir: string) {
    super(address, dataDir);
    this.process = process;
  }

  /** Resolves when it is ready; rejects with what it said when it ends before. */
  static async start(
    dataDir: string,
    flags: readonly string[] = [],
    env: Readonly<Record<string, string>> = {},
  ): Promise<RealServer> {
    const isListenGiven = flags.includes("--listen");
    const listen = isListenGiven ? [] : ["--listen", "127.0.0.1:0"];
    const process = new CliProcess(["serve", "--data-dir", dataDir, ...listen, ...flags], env);
    const ready = /^listening on (\S+)\n/m;
    await process.until(() => ready.test(process.stderr));
    return new RealServer(process, ready.exec(process.stderr)?.[1] ?? "", dataDir);
  }

  stop(): Promise<CliResult> {
    this.process.child.kill("SIGTERM");
    return this.process.ended;
  }

  kill(): Promise<CliResult> {
    this.process.child.kill("SIGKILL");
    return this.process.ended;
  }
}
