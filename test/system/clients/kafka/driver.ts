/**
 * The protocol between the checker and a driver. A driver reads one {@link Request} per line of standard input, as JSON.
 * It performs the request with a new client, closes that client, and prints one {@link Response} per line. It changes
 * only the client settings that the request asks for, and it checks nothing.
 */
import { type ChildProcessWithoutNullStreams, spawn } from "node:child_process";
import { createInterface } from "node:readline";

export type Codec = "gzip" | "snappy" | "lz4" | "zstd";

export type Ending = "commit" | "abort" | "fence";

export interface Header {
  readonly name: string;
  readonly value: string | null;
}

export interface NewRecord {
  readonly partition: number;
  readonly key: string | null;
  readonly value: string | null;
  readonly headers: readonly Header[];
  /** In milliseconds since 1970. By default, the client uses the current time. */
  readonly timestamp?: number;
}

export interface ConsumedRecord extends Required<NewRecord> {
  readonly offset: number;
}

/** TLS, with a client certificate or with SASL. `ca`, `certificate` and `key` are the paths of PEM files. */
export interface Security {
  readonly ca: string;
  readonly certificate?: string;
  readonly key?: string;
  readonly mechanism?: "PLAIN" | "OAUTHBEARER";
  readonly token?: string;
}

export interface ProduceOptions {
  readonly compression?: Codec;
  /** Enables idempotence in a client that does not enable it by default. */
  readonly idempotent?: true;
  /** `small`: batches of at most about 100 records. `single`: all records in one batch. */
  readonly batching?: "small" | "single";
}

export type Operation =
  /** Creates the topic with the default replication factor. */
  | { readonly operation: "create"; readonly partitions: number }
  /** Responds with the offset of the first record, after all records have been acknowledged. */
  | ({ readonly operation: "produce"; readonly records: readonly NewRecord[] } & ProduceOptions)
  /** Reads partition 0 from an offset, until it has at least `count` records. */
  | {
      readonly operation: "assign";
      readonly offset: number;
      readonly count: number;
      /** Selects `read_committed` in a client that has another default. */
      readonly committed?: true;
      /** `client.rack`, which only the drivers for Java, confluent-kafka and franz-go set. */
      readonly rack?: string;
    }
  /** Joins a group that starts at the earliest offsets, reads at least `count` records, commits and leaves. */
  | {
      readonly operation: "group";
      readonly group: string;
      readonly protocol: "classic" | "consumer";
      readonly count: number;
    }
  /**
   * Starts an application that runs until the driver ends, and responds at once. It sends the numbers 0, 1, 2 and so on to
   * the partitions in turn, waits for each result, and pauses for 500 ms. It also reads the topic in a group. It notes each
   * error, and continues with the same client if it can. Only Java's driver has `share`.
   */
  | {
      readonly operation: "start";
      readonly group: string;
      readonly partitions: number;
      readonly share: boolean;
    }
  /** Responds with the events of all applications since the last such request. */
  | { readonly operation: "events" }
  /** Responds with the first offset of partition 0 whose timestamp is not lower. */
  | { readonly operation: "time"; readonly timestamp: number }
  /**
   * Runs one transaction for each ending, with one producer. Each sends the name of its ending to partition 0, and waits for
   * the acknowledgement. For `fence`, a second producer with the same ID starts before the first one tries to commit.
   */
  | { readonly operation: "transaction"; readonly endings: readonly Ending[] }
  /**
   * Reads at least `count` records in a share group, and accepts them. With `explicit`, a record's value says what to do
   * with its first delivery: `release` it, `reject` it, or `renew` it before accepting it, if the client can.
   */
  | {
      readonly operation: "share";
      readonly group: string;
      readonly count: number;
      readonly explicit?: true;
      /** The longest wait of a fetch. */
      readonly waitMs?: number | undefined;
    };

export type Request = Operation & {
  readonly brokers: readonly string[];
  readonly clientId: string;
  readonly security?: Security;
  readonly topic: string;
  /** Leaves out the workaround that docs/guides/kafka.md advises for this client. */
  readonly withoutWorkaround?: boolean;
};

export interface ApplicationEvent {
  readonly topic: string;
  readonly kind: "sent" | "received" | "producer error" | "consumer error";
  /** The value of the record, or the error. */
  readonly text: string;
  /** In milliseconds since 1970. */
  readonly time: number;
}

export interface Response {
  readonly events?: readonly ApplicationEvent[];
  readonly offset?: number;
  readonly records?: readonly ConsumedRecord[];
  /** The error that the client reported. */
  readonly error?: string;
}

export interface Driver {
  /** @throws if the driver exits or does not respond. An error of the client is part of the response. */
  perform(request: Request): Promise<Response>;
  close(): void;
}

/** Clients retry many errors for minutes or for ever. The limit is generous because the machine may be busy. */
export const RESPONSE_MS_MAX = Number(process.env["KAFKA_RESPONSE_MS_MAX"] ?? 90_000);

const LOG_CHARACTERS_MAX = 2_000;

/** A driver in another process, which performs one request at a time. It is started again after a failure. */
export class DriverProcess implements Driver {
  readonly #command: readonly string[];
  readonly #env: Readonly<Record<string, string>>;
  #running: { child: ChildProcessWithoutNullStreams; lines: AsyncIterator<string> } | undefined;
  /** The end of the standard error output during the current request. */
  #log = "";

  constructor(command: readonly string[], env: Readonly<Record<string, string>> = {}) {
    this.#command = command;
    this.#env = env;
  }

  async perform(request: Request): Promise<Response> {
    this.#running ??= this.#start();
    const { child, lines } = this.#running;
    this.#log = "";
    const timer = setTimeout(() => child.kill("SIGKILL"), RESPONSE_MS_MAX);
    child.stdin.write(`${JSON.stringify(request)}\n`);
    const line = await lines.next();
    clearTimeout(timer);
    if (line.done !== true) return JSON.parse(line.value) as Response;
    const outcome = child.killed ? "did not finish" : "exited during";
    this.close();
    throw new Error(`The driver ${outcome} "${request.operation}". It logged:\n${this.#log}`);
  }

  close(): void {
    this.#running?.child.kill("SIGKILL");
    this.#running = undefined;
  }

  #start() {
    const [program = "", ...args] = this.#command;
    const child = spawn(program, args, { env: { ...process.env, ...this.#env } });
    const log = (text: unknown): void => {
      this.#log = `${this.#log}${text}`.slice(-LOG_CHARACTERS_MAX);
    };
    child.stderr.on("data", log);
    child.stdin.on("error", log);
    child.on("error", log);
    return { child, lines: createInterface({ input: child.stdout })[Symbol.asyncIterator]() };
  }
}
