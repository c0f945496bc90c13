import pg from "pg";
import { CommandError } from "../base/command-errors.ts";
import { messageOf, platformCode } from "../base/errors.ts";
import { Serial } from "../base/serial.ts";
import { DELAY_MS_MAX } from "../platform/runtime.ts";
import { type DatabaseAddress, hostsOf, readTlsOptions } from "./database-address.ts";
import { NAME_BYTES_MAX } from "./schema.ts";
import { ownOptions, SETTING, settingsOf } from "./settings.ts";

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

/** The SQLSTATE of a server that is starting or stopping. */
const STARTING_UP = "57P03";

/** The properties that the driver's types omit. */
type Driver = pg.Client & { processID: number; connectionParameters: { options: string } };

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

  /**
   * Connects to the first host that accepts writes.
   * @param timeoutMs after this long a silence, each side gives up on the other
   * @throws {DatabaseError}
   */
  static async open(address: DatabaseAddress, timeoutMs: number): Promise<Session> {
    const hosts = hostsOf(address);
    const errors: DatabaseError[] = [];
    for (const one of hosts) {
      try {
        return await Session.#openAt(one, Math.min(timeoutMs, DELAY_MS_MAX));
      } catch (error) {
        if (!(error instanceof DatabaseError) || hosts.length === 1) throw error;
        errors.push(new DatabaseError(`${one.host}:${one.port}: ${error.message}`, error.problem));
      }
    }
    const problem = errors.find((error) => error.problem !== undefined)?.problem;
    throw new DatabaseError(errors.map(({ message }) => message).join("; "), problem);
  }

  static async #openAt(address: DatabaseAddress, timeoutMs: number): Promise<Session> {
    const options = `${address.options} ${ownOptions(timeoutMs)}`;
    const connectPlainly = () =>
      Session.#connect({ ...address, options: options.replace(SETTING, "").trim() }, timeoutMs);
    const session = await Session.#connect({ ...address, options }, timeoutMs).catch((error) => {
      if (!/unsupported startup parameter/.test(messageOf(error))) throw error;
      return connectPlainly();
    });
    try {
      const [found] = await session.query<{ pid: number; hasSettings: boolean }>(
        `SELECT pg_backend_pid() AS pid, current_setting('enable_sort') = 'off' AS "hasSettings"`,
      );
      const { processID } = session.#client as Driver;
      if (!found?.hasSettings || found.pid !== processID) {
        await session.#checkSessionMode(await connectPlainly());
      }
      if (!found?.hasSettings) await session.#applySettings(options);
      await session.checkWritable();
      return session;
    } catch (error) {
      session.close();
      throw error;
    }
  }

  /** @param address with one host */
  static async #connect(address: DatabaseAddress, timeoutMs: number): Promise<Session> {
    let session: Session | undefined;
    let stageOf = (): Stage => "connecting";
    const needsBinding = address.channel_binding === "require";
    try {
      const ssl = await readTlsOptions(address);
      session = new Session({
        host: address.hostaddr || address.host,
        port: Number(address.port),
        database: address.dbname,
        user: address.user,
        password: address.password,
        application_name: address.application_name || "proglog relay",
        ssl,
        sslnegotiation: ssl && address.sslnegotiation === "direct" ? "direct" : "postgres",
        enableChannelBinding: address.channel_binding !== "disable",
        connectionTimeoutMillis: Number(address.connect_timeout) * 1_000 || timeoutMs,
        query_timeout: timeoutMs,
      });
      const client = session.#client;
      // In the configuration, an empty text would be replaced by PGOPTIONS.
      (client as Driver).connectionParameters.options = address.options;
      stageOf = followStages(client);
      await (needsBinding ? connectWithBinding(client) : client.connect());
      return session;
    } catch (thrown) {
      session?.close();
      if (thrown instanceof pg.DatabaseError) thrown.message = hideUser(thrown.message, address);
      const error = toDatabaseError(thrown);
      if (!["allow", "prefer"].includes(address.sslmode)) throw error;
      const connectWithoutTls = () =>
        Session.#connect({ ...address, sslmode: "disable" }, timeoutMs);
      if (error.message.includes("does not support SSL")) return await connectWithoutTls();
      if (!mayWorkWithoutTls(thrown, stageOf(), address)) throw error;
      return await connectWithoutTls().catch(({ message, problem }: DatabaseError) => {
        if (message === error.message) throw error;
        throw new DatabaseError(
          `${error.message}; without TLS: ${message}`,
          // The second refusal may only say that the server requires TLS.
          thrown instanceof pg.DatabaseError ? error.problem : problem,
        );
      });
    }
  }

  /** Behind a pooler, two clients must each keep a process of their own, however their queries alternate. Closes `other`. */
  async #checkSessionMode(other: Session): Promise<void> {
    const pids = new Map<number | undefined, Session>();
    try {
      for (const turn of "aabbababaabbabab") {
        const session = turn === "a" ? this : other;
        const [found] = await session.query<{ pid: number }>("SELECT pg_backend_pid() AS pid");
        const owner = pids.get(found?.pid) ?? session;
        pids.set(found?.pid, session);
        if (owner === session && pids.size === new Set(pids.values()).size) continue;
        throw new DatabaseError(
          "the pooler is in transaction mode, in which the relay cannot keep its lock. Use session mode, or connect directly",
          "setup",
        );
      }
    } finally {
      other.close();
    }
  }

  /** Sets the start-up options that a pooler has refused or dropped. */
  async #applySettings(options: string): Promise<void> {
    const settings = settingsOf(options);
    await this.query(
      "SELECT set_config(name, value, false) FROM unnest($1::text[], $2::text[]) s (name, value)",
      [settings.map(({ name }) => name), settings.map(({ value }) => value)],
    );
  }

  /** @throws {DatabaseError} */
  async checkWritable(): Promise<void> {
    const sql = "SELECT WHERE current_setting('transaction_read_only')::boolean";
    if ((await this.query(sql)).length > 0) throw new DatabaseError("the database is read-only");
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

/** How far a connection has come. One without TLS has neither the second nor the third stage. */
type Stage = "connecting" | "handshake" | "login" | "authenticated";

function followStages({ connection }: pg.Client): () => Stage {
  let stage: Stage = "connecting";
  connection.once("sslconnect", () => {
    stage = "handshake";
    connection.stream.once("secureConnect", () => {
      stage = "login";
    });
  });
  connection.once("authenticationOk", () => {
    stage = "authenticated";
  });
  return () => stage;
}

/**
 * With `sslmode=prefer`, libpq tries again without TLS if the handshake fails, or the server refuses the login. Unlike
 * libpq, the relay does not bypass a check of the handshake that the address asks for.
 */
function mayWorkWithoutTls(thrown: unknown, stage: Stage, address: DatabaseAddress): boolean {
  if (address.channel_binding === "require") return false;
  if (stage === "login") return thrown instanceof pg.DatabaseError && thrown.code !== STARTING_UP;
  const isChecked = address.sslrootcert !== "" || address.ssl_min_protocol_version !== "";
  return stage === "handshake" && !isChecked && !messageOf(thrown).includes("timeout expired");
}

/** The driver uses channel binding if the server offers it, but does not insist on it. */
async function connectWithBinding(client: pg.Client): Promise<void> {
  const { connection } = client;
  const refusal = new DatabaseError(
    "channel_binding=require needs TLS and SCRAM authentication, which the server did not offer",
    "access",
  );
  let state: "waiting" | "refused" | "bound" = "waiting";
  // These listeners precede those of the driver, which then cannot send the password.
  const refuse = () => {
    state = "refused";
    connection.stream.destroy();
  };
  connection.on("authenticationCleartextPassword", refuse);
  connection.on("authenticationMD5Password", refuse);
  connection.on("authenticationSASL", ({ mechanisms }: { mechanisms: string[] }) => {
    if (!mechanisms.includes("SCRAM-SHA-256-PLUS")) refuse();
  });
  // The driver fails unless this message has the server's signature.
  connection.on("authenticationSASLFinal", () => {
    if (state === "waiting") state = "bound";
  });
  await client.connect().catch((error: unknown) => {
    throw state === "refused" ? refusal : error;
  });
  if ((state as string) !== "bound") throw refusal;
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
  if (thrown instanceof DatabaseError) return thrown;
  const code = platformCode(thrown) ?? "";
  // The error for a host with several addresses has no message.
  const message = messageOf(thrown) || code;
  if (message.includes("client password must be")) {
    return new DatabaseError("a password is required. Set PGPASSWORD", "access");
  }
  // PgBouncer has one SQLSTATE for all errors, including an outage of the database.
  const refusal =
    /does not support SSL|authentication failed|SSL required|no such user|alert protocol version/;
  if (/^28|^42501|CERT|SIGNATURE|PROTOCOL_VERSION/.test(code) || refusal.test(message)) {
    return new DatabaseError(message, "access");
  }
  // These SQLSTATEs stand for an unknown database, column or setting, and for a table that rejects the relay's statements.
  const isSetup =
    thrown instanceof CommandError ||
    /^(0A|22|23|3D|42|55000|P0001|ERR_OSSL)/.test(code) ||
    /unsupported startup parameter|no such database/.test(message);
  return new DatabaseError(message, isSetup ? "setup" : undefined);
}
