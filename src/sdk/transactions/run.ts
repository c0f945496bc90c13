import { SIGNAL } from "../../base/option-names.ts";
import { waitFor } from "../../base/wait.ts";
import { checkNoGenerator } from "../callbacks.ts";
import { checkKnown, invalid } from "../input.ts";
import { ConflictTimeout } from "../keys/conflict-timeout.ts";
import { canceled, type LogError } from "../log-error.ts";
import type { Session } from "../session.ts";
import type { Log } from "../types.ts";
import { conflictBackoff, isConflict } from "./commit.ts";
import { Staging } from "./staging.ts";

export type TransactionArguments = Parameters<Log["transaction"]>;

/** `Log.transaction`. @throws {LogError} and what `work` throws */
export async function run(
  log: Session,
  ...[work, options = {}]: TransactionArguments
): Promise<unknown> {
  if (typeof work !== "function") throw invalid(work, "a transaction", "a function");
  checkNoGenerator(work, "a transaction");
  checkKnown(options, { signal: SIGNAL });
  const signal = options.signal ? AbortSignal.any([log.closing, options.signal]) : log.closing;
  const backoff = conflictBackoff(log.calls.random);
  const backOff = () => waitFor(log.calls.clock, backoff.nextDelayMs(), signal);
  const timeout = new ConflictTimeout(log.calls.clock, log.timeoutMs);
  for (; !signal.aborted; await backOff()) {
    const staging = new Staging(log, () => signal);
    let result: unknown;
    try {
      result = await work(staging);
      staging.end();
      await staging.outputs();
    } catch (thrown) {
      staging.end();
      const error = await staging.checkReads(signal, timeout);
      if (!isConflict(error)) throw thrown;
      timeout.note(error as LogError);
      continue;
    }
    if (signal.aborted) break;
    // `close` waits for a commit, because canceling it would leave its outcome unknown.
    const committing = staging.commit(options.signal, undefined, timeout);
    log.commits?.add(committing);
    try {
      await committing;
      return result;
    } catch (thrown) {
      if (!isConflict(thrown)) throw thrown;
      timeout.note(thrown as LogError);
    } finally {
      log.commits?.delete(committing);
    }
  }
  throw canceled(signal, false);
}
