/** The driver for kcat, which runs the command at least once for each request. */
import { type ChildProcess, execFile } from "node:child_process";
import { isDeepStrictEqual } from "node:util";
import {
  type ConsumedRecord,
  type Driver,
  type NewRecord,
  type ProduceOptions,
  RESPONSE_MS_MAX,
  type Request,
  type Response,
} from "./driver.ts";

/** A line that `kcat -J` prints. */
interface Envelope {
  readonly partition: number;
  readonly offset: number;
  readonly ts: number;
  readonly key: string | null;
  readonly payload: string | null;
  /** Names and values alternate. */
  readonly headers?: readonly (string | null)[];
}

/** kcat exited with an error. */
class KcatError extends Error {}

export class KcatDriver implements Driver {
  #child: ChildProcess | undefined;

  async perform(request: Request): Promise<Response> {
    try {
      return await this.#perform(request);
    } catch (error) {
      if (error instanceof KcatError) return { error: error.message };
      throw error;
    }
  }

  close(): void {
    this.#child?.kill("SIGKILL");
  }

  async #perform(request: Request): Promise<Response> {
    const { topic } = request;
    switch (request.operation) {
      case "produce": {
        const offsets: number[] = [];
        for (const run of splitByFlags(request.records)) {
          const args = [
            "-P",
            "-vv",
            "-t",
            topic,
            ...run.flags,
            ...producerFlags(request, run.lines.length),
          ];
          const { stderr } = await this.#run(request, args, run.lines.join(""));
          offsets.push(Number(/delivered to partition \d+ \(offset (\d+)\)/.exec(stderr)?.[1]));
        }
        return { offset: offsets[0] ?? -1 };
      }
      case "assign": {
        const args = ["-C", "-t", topic, "-p", "0", "-o", `${request.offset}`];
        return { records: await this.#consume(request, args) };
      }
      case "group": {
        const args = ["-G", request.group, "-X", "auto.offset.reset=earliest", topic];
        return { records: await this.#consume(request, args) };
      }
      case "time": {
        const { stdout } = await this.#run(request, [
          "-Q",
          "-t",
          `${topic}:0:${request.timestamp}`,
        ]);
        return { offset: Number(/offset (-?\d+)/.exec(stdout)?.[1]) };
      }
      case "transaction": {
        // kcat commits at the end of its input.
        const args = ["-P", "-t", topic, "-X", `transactional.id=${request.clientId}`];
        for (const ending of request.endings) await this.#run(request, args, `${ending}\n`);
        return {};
      }
      default:
        throw new Error(`kcat cannot perform "${request.operation}"`);
    }
  }

  async #consume(
    request: Request & { readonly count: number },
    args: readonly string[],
  ): Promise<ConsumedRecord[]> {
    const flags = ["-J", "-c", `${request.count}`, "-X", "check.crcs=true"];
    const { stdout } = await this.#run(request, [...flags, ...args]);
    const lines = stdout.split("\n").filter((line) => line !== "");
    return lines.map((line) => recordOf(JSON.parse(line) as Envelope));
  }

  #run(
    request: Request,
    args: readonly string[],
    input = "",
  ): Promise<{ stdout: string; stderr: string }> {
    const options = {
      timeout: RESPONSE_MS_MAX,
      killSignal: "SIGKILL",
      maxBuffer: 2 ** 26,
    } as const;
    // By default, kcat waits only five seconds for offsets, and for the start of a transaction.
    const allArgs = [...connectionFlags(request), "-m", `${RESPONSE_MS_MAX / 1_000}`, ...args];
    return new Promise((resolve, reject) => {
      this.#child = execFile("kcat", allArgs, options, (error, stdout, stderr) => {
        const log = stderr.slice(-2_000);
        if (error === null) resolve({ stdout, stderr });
        else if (typeof error.code === "number") reject(new KcatError(log));
        else reject(new Error(`kcat did not finish "${request.operation}". It logged:\n${log}`));
      });
      // kcat may exit before it has read its input.
      this.#child.stdin?.on("error", () => {}).end(input);
    });
  }
}

function settings(values: Readonly<Record<string, string | number | undefined>>): string[] {
  return Object.entries(values).flatMap(([name, value]) =>
    value === undefined ? [] : ["-X", `${name}=${value}`],
  );
}

function connectionFlags({ brokers, clientId, security }: Request): string[] {
  const flags = ["-b", brokers.join(","), ...settings({ "client.id": clientId })];
  if (security === undefined) return flags;
  const hasSasl = security.mechanism !== undefined;
  return flags.concat(
    settings({
      "security.protocol": hasSasl ? "SASL_SSL" : "SSL",
      "ssl.ca.location": security.ca,
      "ssl.certificate.location": security.certificate,
      "ssl.key.location": security.key,
      "sasl.mechanism": security.mechanism,
      "sasl.username": hasSasl ? "token" : undefined,
      "sasl.password": security.token,
    }),
  );
}

function producerFlags(
  { compression, idempotent, batching }: ProduceOptions,
  recordCount: number,
): string[] {
  return [
    ...settings({ "compression.codec": compression }),
    // Without -E, kcat exits when its only connection closes, instead of retrying.
    ...(idempotent ? ["-E", ...settings({ "enable.idempotence": "true" })] : []),
    ...(batching === "small" ? settings({ "batch.num.messages": 50 }) : []),
    ...(batching === "single"
      ? settings({ "batch.num.messages": recordCount, "linger.ms": 30_000 })
      : []),
  ];
}

/** The partition, the headers and the meaning of an empty field are flags, so a change requires another run. */
function splitByFlags(records: readonly NewRecord[]): { flags: string[]; lines: string[] }[] {
  const runs: { flags: string[]; lines: string[] }[] = [];
  for (const { partition, key, value, headers } of records) {
    const flags = [
      ...["-p", `${partition}`],
      ...(key === null ? [] : ["-K", "\t"]),
      ...(value === null ? ["-Z"] : []),
      ...headers.flatMap(({ name, value }) => ["-H", value === null ? name : `${name}=${value}`]),
    ];
    if (!isDeepStrictEqual(runs.at(-1)?.flags, flags)) runs.push({ flags, lines: [] });
    runs.at(-1)?.lines.push(`${key === null ? "" : `${key}\t`}${value ?? ""}\n`);
  }
  return runs;
}

function recordOf({ partition, offset, ts, key, payload, headers = [] }: Envelope): ConsumedRecord {
  const pairs = headers.flatMap((name, at) =>
    at % 2 === 0 ? [{ name: name ?? "", value: headers[at + 1] ?? null }] : [],
  );
  return { partition, offset, key, value: payload, headers: pairs, timestamp: ts };
}
