import pg from "pg";
import { messageOf, platformCode } from "../../base/errors.ts";
import { Serial } from "../../base/serial.ts";
import { CommandError } from "../errors.ts";
import { type DatabaseAddress, readTlsOptions } from "./database-address.ts";

/** A failure of PostgreSQL or of the connection to it. It ends the session. */
export class DatabaseError extends Error {
  override readonly name = "DatabaseError";
  /** Set if waiting is unlikely to help. */
  readonly problem: "access" | "setup" | undefined;

  constructor(message: string, problem?: "access" | "setup") {
    super(message);
    this.problem = problem;
  }
}

/** PostgreSQL truncates longer names. */
const NAME_BYTES_MAX = 63;

/** These are start-up options, because a pooler would pass the effect of SET on to the application's connections. */
const SETTINGS = [
  // An outbox is empty at one moment and huge at the next, so its statistics must not choose the plans.
  "enable_seqscan=off",
  "enable_bitmapscan=off",
  "enable_sort=off",
  "jit=off",
  // A policy then causes an error instead of hiding rows.
  "row_security=off",
  "default_transaction_isolation=read\\ committed",
];

/** One connection to PostgreSQL. It never reconnects, so a query that succeeds proves that its locks are still held. */
export class Session {
  readonly #client: pg.Client;
  readonly #queries = new Serial();
  #failure: unknown;

  private constructor(config: pg.ClientConfig) {
    this.#client = new pg.Client(config);
    this.#client.on("error", (error) => {
      this.#failure ??= error;
    });
  }

  /** @param timeoutMs after this long a silence, each side gives up on the other @throws {DatabaseError} */
  static async open(address: DatabaseAddress, timeoutMs: number): Promise<Session> {
    const timeouts = [`idle_session_timeout=${timeoutMs}`, `statement_timeout=${timeoutMs}`];
    const options = [...SETTINGS, ...timeouts].map((setting) => `-c ${setting}`);
    let session: Session | undefined;
    try {
      session = new Session({
        host: address.host,
        port: Number(address.port),
        database: address.dbname,
        user: address.user,
        password: address.password,
        application_name: address.application_name || "proglog relay",
        options: [address.options, ...options].join(" "),
        ssl: await readTlsOptions(address),
        enableChannelBinding: address.channel_binding !== "disable",
        connectionTimeoutMillis: Number(address.connect_timeout) * 1_000 || timeoutMs,
        query_timeout: timeoutMs,
      });
      await session.#client.connect();
      return session;
    } catch (thrown) {
      session?.close();
      if (address.sslmode === "prefer" && messageOf(thrown).includes("does not support SSL")) {
        return await Session.open({ ...address, sslmode: "disable" }, timeoutMs);
      }
      if (thrown instanceof pg.DatabaseError) thrown.message = hideUser(thrown.message, address);
      throw toDatabaseError(thrown);
    }
  }

  /** @param name prepares the statement under this name @throws {DatabaseError} */
  query<Row extends object>(text: string, values: unknown[] = [], name = ""): Promise<Row[]> {
    return this.#queries.run(async () => {
      try {
        if (this.#failure !== undefined) throw this.#failure;
        return (await this.#client.query<Row>({ text, values, name })).rows;
      } catch (thrown) {
        this.#failure ??= thrown;
        throw toDatabaseError(this.#failure);
      }
    });
  }

  /** Does not wait for the server, which may be unreachable. */
  close(): void {
    void this.#client.end();
    this.#client.connection.stream.destroy();
  }
}

/** PostgreSQL quotes the user that it refuses, which contains the password if a URL was mistyped. */
function hideUser(message: string, { user }: DatabaseAddress): string {
  if (user === "") return message;
  const name = Buffer.from(user).toString("utf8", 0, NAME_BYTES_MAX);
  const pattern = name.replace(/\W/g, "\\$&");
  // A name such as "client" may also be a word of the sentence.
  const before = /^[a-z]+$/.test(name) ? "\\w ?" : "\\w";
  return message.replace(new RegExp(`(?<!${before})${pattern}(?!\\w)`, "g"), "***");
}

function toDatabaseError(thrown: unknown): DatabaseError {
  const code = platformCode(thrown) ?? "";
  // The error for a host with several addresses has no message.
  const message = messageOf(thrown) || code;
  if (message.includes("client password must be")) {
    return new DatabaseError("a password is required. Set PGPASSWORD", "access");
  }
  if (/^28|^42501|CERT|SIGNATURE/.test(code) || message.includes("does not support SSL")) {
    return new DatabaseError(message, "access");
  }
  // The SQLSTATEs of an unknown database, an unknown column or setting, and a pooler's refusal of the options.
  const isSetup = thrown instanceof CommandError || /^3D|^42|^08P01/.test(code);
  return new DatabaseError(message, isSetup ? "setup" : undefined);
}
