/* The first token or grant turns on access control for all clients, and that cannot be undone. */
import { setTimeout as pause } from "node:timers/promises";
import { CallerKind } from "../gen/proglog/v1/access_service_pb.ts";
import type { CommandInput } from "./command.ts";
import type { CommandContext } from "./context.ts";
import { InterruptedError } from "./errors.ts";
import { readTls, type ServerConnection, serverFlagsOf } from "./server-connection.ts";
import { printCommand } from "./shell-command.ts";

/** A question would stop for ever a script that was started from a terminal, so the command only pauses. */
const PAUSE_SECONDS = 5;

export const NOW_CLOSED =
  "Access control is now on: clients can do only what they were granted. Anyone who can read the data directory keeps full access";

/**
 * Runs `grant`, which creates and reports a token or a grant. On an open server, a user at a terminal can cancel it first.
 * @param name of the identity that gets a grant
 */
export async function withLockoutWarning(
  server: ServerConnection,
  input: CommandInput,
  context: CommandContext,
  grant: () => Promise<void>,
  name?: string,
): Promise<void> {
  const { unguarded, kind } = await server.access.whoAmI({});
  if (!unguarded) return await grant();
  const hasCertificate = (await readTls(input, context)).certificate !== undefined;
  if (context.isStdinTerminal && context.isStderrTerminal) {
    context.say(
      `Warning: this turns on access control permanently, which locks out every client without credentials.\nTo cancel, press Ctrl-C within ${PAUSE_SECONDS} seconds`,
    );
    await pause(PAUSE_SECONDS * 1_000, undefined, { signal: context.interrupted }).catch(() => {
      throw new InterruptedError();
    });
  }
  await grant();
  if (name === "anonymous") return context.say(NOW_CLOSED);
  // Any other caller has just lost the permission to grant.
  const isAdministrator = kind === CallerKind.ADMINISTRATOR;
  const command = printCommand("access grant", ["anonymous"], {
    may: "read,work,produce,delete,manage",
    topic: "*",
    group: "*",
    ...serverFlagsOf(input),
    ...(!isAdministrator && { "token-file": undefined }),
  });
  const who = hasCertificate ? "every client that can connect" : "clients without a token";
  const how = isAdministrator
    ? "run"
    : "set PROGLOG_TOKEN_FILE to the file admin-token in a server's data directory, and run";
  context.say(`${NOW_CLOSED}.\nTo let ${who} use all topics again, ${how}: ${command}`);
}
