import { MIB } from "../../base/units.ts";
import { relieveMemory } from "../../platform/memory-relief.ts";
import { SystemClock } from "../../platform/runtime.ts";
import { duration } from "../../server/setting-types.ts";
import { type Command, flag } from "../command.ts";
import { UsageError } from "../errors.ts";
import { readDatabaseAddress } from "../relay/database-address.ts";
import { createTableSql, DEFAULT_TABLE } from "../relay/schema.ts";
import { SERVER_FLAGS, tokenOf, withServer } from "../server-connection.ts";

/** Garbage is collected eagerly from 70% of this on, which keeps the relay below 150 MiB with ordinary rows. */
const MEMORY_BYTES = 180 * MIB;

const POLL_MS = 10;
const POLL_INTERVAL = duration({ min: 1, max: 1_000 });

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
      help: "PostgreSQL connection URL. Omitted parts come from variables such as PGHOST and PGPASSWORD.",
      isOptional: true,
    },
  ],
  flags: [
    flag("--print-sql", "Print the SQL that creates the table, and exit."),
    flag("--table NAME", "Name of the table, optionally with its schema.", {
      fallback: DEFAULT_TABLE,
    }),
    flag("--poll-interval DURATION", "How often to look for rows while there are none.", {
      fallback: `${POLL_MS}ms`,
    }),
    ...SERVER_FLAGS,
  ],
  details: [
    "A second relay stands by, and takes over when the first exits or has been silent for --timeout. A row that cannot be appended stays in the table with its error, and holds back its key. See docs/guides/postgresql.md.",
    "The URL accepts libpq's parameters host, port, dbname, user, password, options, application_name, connect_timeout, channel_binding, sslmode, sslrootcert, sslcert and sslkey. It does not accept several hosts, sslmode=allow or channel_binding=require, and the files in ~/.postgresql are not read.",
  ],
  async run(input, context) {
    const table = input.value("table") ?? DEFAULT_TABLE;
    const sql = createTableSql(table);
    if (input.has("print-sql")) return context.stdout.appendText(sql);
    const url = input.optionalArgument("URL");
    if (url === undefined && !context.env["PGHOST"] && !context.env["PGDATABASE"]) {
      throw new UsageError('"proglog relay" needs URL, or the variable PGHOST or PGDATABASE');
    }
    const address = readDatabaseAddress(url ?? "postgres://", context.env);
    const pollMs = input.read("poll-interval", POLL_INTERVAL) ?? POLL_MS;
    // An unusable token file is an error only at the start. Later, it is probably being replaced.
    await tokenOf(input, context)?.();
    // Other commands do not load the driver.
    const { relay } = await import("../relay/relay.ts");
    await withServer(input, context, (server) => {
      const { timeoutMs, signal: stop } = server.callOptions;
      if (timeoutMs === 0) throw new UsageError("Cannot use --timeout 0: a relay needs a limit");
      const say = (message: string) => context.say(message);
      const clock = new SystemClock();
      const options = { server, clock, pollMs, timeoutMs, stop, say };
      const endRelief = relieveMemory(clock, undefined, MEMORY_BYTES);
      return relay(address, table, options).finally(endRelief);
    });
  },
};
