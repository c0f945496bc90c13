import { CommandError, UsageError } from "../../base/command-errors.ts";
import { duration, OPTIONAL_HOST_PORT } from "../../base/setting-types.ts";
import { MIB } from "../../base/units.ts";
import { relieveMemory } from "../../platform/memory-relief.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { readDatabaseAddress } from "../../relay/database-address.ts";
import { createTableSql, DEFAULT_TABLE } from "../../relay/schema.ts";
import { failureOf } from "../client/failure.ts";
import { type Command, flag, readValue } from "../command.ts";
import { withFix } from "../errors.ts";
import { SERVER_FLAGS, tokenOf, withServer } from "../server-connection.ts";

/** Garbage is collected eagerly from 70% of this on, which keeps the relay below 150 MiB with ordinary rows. */
const MEMORY_BYTES = 180 * MIB;

const POLL_MS = 10;
const POLL_INTERVAL = duration({ min: 1, max: 1_000 });

/** It differs from the server's variable, because the container image sets both, and both programs may share a network. */
export const PROBE_VARIABLE = "PROGLOG_RELAY_PROBE_LISTEN";

export const relayCommand: Command = {
  words: ["relay"],
  summary: "Move the rows of a PostgreSQL outbox table to their topics.",
  examples: {
    "proglog relay --print-sql | psql shop": "Create the table in the database shop.",
    "proglog relay postgres://relay@localhost/shop":
      "Append and delete each committed row, until interrupted.",
  },
  arguments: [
    {
      name: "URL",
      help: "PostgreSQL connection URL. Omitted parts come from variables such as PGHOST and PGPASSWORD. Default: DATABASE_URL, unless PGHOST or PGDATABASE is set.",
      isOptional: true,
    },
  ],
  flags: [
    flag(
      "--print-sql",
      "Print the SQL that creates the table, and exit. The SQL can be run again.",
    ),
    flag("--table NAME", "Name of the table, optionally with its schema.", {
      fallback: DEFAULT_TABLE,
    }),
    flag("--poll-interval DURATION", "How often to look for rows while there are none.", {
      fallback: `${POLL_MS}ms`,
    }),
    flag(
      "--probe-listen HOST:PORT",
      "Address at which to serve /livez, /readyz and /metrics, without TLS or authentication.",
      { env: PROBE_VARIABLE },
    ),
    ...SERVER_FLAGS,
  ],
  details: [
    "A second relay stands by, and takes over when the first exits, or has been silent or unable to append for --timeout. A relay exits if its credentials or its table are refused for that long. A row that cannot be appended stays in the table with its error, and holds back its key once it is due. See docs/guides/postgresql.md.",
    "The relay compares the table with the expected one every few seconds: columns, types, defaults, NOT NULL, the sequence, indexes, the trigger, privileges, row-level security, rules, foreign keys, replica identity, logging and vacuum. It prints the SQL that repairs each difference, and continues if it can read and delete rows.",
    "URL can also have the form of SQLAlchemy, Prisma or JDBC, or consist of libpq's keywords. Of several hosts, the relay uses the first that accepts writes. It supports libpq's parameters host, hostaddr, port, dbname, user, password, options, application_name, connect_timeout, target_session_attrs, channel_binding, sslmode, sslrootcert, sslcert, sslkey, sslpassword, sslnegotiation, ssl_min_protocol_version and ssl_max_protocol_version, as well as ssl, sslaccept, schema, currentSchema and search_path. It warns about those that it ignores, such as connection_limit, and refuses all others by name. Unlike libpq, it defaults to localhost instead of a socket, and does not read ~/.postgresql.",
  ],
  async run(input, context) {
    const table = input.value("table") ?? DEFAULT_TABLE;
    const sql = createTableSql(table);
    if (input.has("print-sql")) return context.stdout.appendText(sql);
    const { PGHOST, PGDATABASE, DATABASE_URL } = context.env;
    const url =
      input.optionalArgument("URL") ??
      (PGHOST || PGDATABASE ? "postgres://" : DATABASE_URL || undefined);
    if (url === undefined) {
      throw new UsageError(
        '"proglog relay" needs URL, or the variable DATABASE_URL, PGHOST or PGDATABASE',
      );
    }
    if (DATABASE_URL && (PGHOST || PGDATABASE) && input.optionalArgument("URL") === undefined) {
      context.say("Warning: DATABASE_URL is ignored, because PGHOST or PGDATABASE is set");
    }
    const address = readDatabaseAddress(url, context.env, (warning) =>
      context.say(`Warning about the PostgreSQL connection settings: ${warning}`),
    );
    const pollMs = input.read("poll-interval", POLL_INTERVAL) ?? POLL_MS;
    const probeFlag = input.value("probe-listen");
    const probeText = probeFlag ?? context.env[PROBE_VARIABLE] ?? "";
    const listen = readValue(probeText, "--probe-listen", OPTIONAL_HOST_PORT);
    // An unusable token file is an error only at the start. Later, it is probably being replaced.
    await tokenOf(input, context)?.();
    // Other commands do not load the driver.
    const { Relay } = await import("../../relay/relay.ts");
    const { serveProbe } = await import("../../relay/probe.ts");
    await withServer(input, context, async (connection) => {
      const server = { ...connection, failureOf, withFix };
      const { timeoutMs, signal: stop } = server.callOptions;
      if (timeoutMs === 0) throw new UsageError("Cannot use --timeout 0: a relay needs a limit");
      const say = (message: string) => context.say(message);
      const clock = new SystemClock();
      const relay = new Relay(address, table, { server, clock, pollMs, timeoutMs, stop, say });
      const endRelief = relieveMemory(clock, undefined, MEMORY_BYTES);
      let closeProbe: (() => void) | undefined;
      try {
        const probe = listen && serveProbe(relay, { listen, address, table, clock, say });
        closeProbe = await probe?.catch((error: unknown) => {
          // Two containers in one pod get the same address from the image.
          if (probeFlag !== undefined || !(error instanceof CommandError)) throw error;
          return void say(`Warning: ${error.message}`);
        });
        await relay.run();
      } finally {
        relay.close();
        closeProbe?.();
        endRelief();
      }
    });
  },
};
