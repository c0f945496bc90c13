import { Backoff } from "../../base/backoff.ts";
import { waitFor } from "../../base/wait.ts";
import { WEB_RANDOM } from "../../client-core/random.ts";
import { CommandError, EXIT } from "../errors.ts";
import { ActiveRelay, type RelayOptions, WAIT_MS_MAX } from "./active-relay.ts";
import type { DatabaseAddress } from "./database-address.ts";
import { Outbox } from "./outbox.ts";
import { DatabaseError, Session } from "./session.ts";

/**
 * Connects, stands by until it has the lock, and relays. It starts over after every failure of the database, until it is
 * stopped.
 *
 * @throws {CommandError} if the settings or the table are wrong at the start
 */
export async function relay(
  address: DatabaseAddress,
  table: string,
  options: RelayOptions,
): Promise<void> {
  const { clock, stop } = options;
  const source = `${table} at ${address.host}:${address.port}`;
  const sessionMs = Math.max(Math.ceil(options.timeoutMs), 3 * WAIT_MS_MAX);
  const backoff = new Backoff(WEB_RANDOM);
  let hasStarted = false;
  let lastState = "";
  const report = (state: string) => {
    if (state !== lastState) options.say(state);
    lastState = state;
  };

  async function runSession(session: Session): Promise<void> {
    const outbox = await Outbox.open(session, table);
    hasStarted = true;
    while (!(await outbox.tryLock())) {
      report(`Standing by: another relay is active for ${source}`);
      await waitFor(clock, WAIT_MS_MAX, stop);
      if (stop.aborted) return;
    }
    report(`Relaying ${source}`);
    backoff.relax();
    await new ActiveRelay(outbox, options).run();
  }

  while (!stop.aborted) {
    try {
      const session = await Session.open(address, sessionMs);
      await runSession(session).finally(() => session.close());
    } catch (error) {
      if (!(error instanceof DatabaseError)) throw error;
      const message = `Cannot use ${source}: ${error.message}`;
      if (!hasStarted && error.problem !== undefined) {
        const exitCode = error.problem === "access" ? EXIT.notAllowed : EXIT.failed;
        throw new CommandError(message, { exitCode });
      }
      report(`${message}\nRetrying`);
      await waitFor(clock, backoff.nextDelayMs(), stop);
    }
  }
}
