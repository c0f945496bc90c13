// Generated from src/sdk/transactions/run.ts by "npm run generate -- code". Do not edit.
import { SIGNAL } from "../../base/option-names.js";
import { waitFor } from "../../base/wait.js";
import { checkNoGenerator } from "../callbacks.js";
import { checkKnown, invalid } from "../input.js";
import { ConflictTimeout } from "../keys/conflict-timeout.js";
import { canceled } from "../log-error.js";
import { conflictBackoff, isConflict } from "./commit.js";
import { Staging } from "./staging.js";
/** `Log.transaction`. @throws {LogError} and what `work` throws */
export async function run(log, ...[work, options = {}]) {
    if (typeof work !== "function")
        throw invalid(work, "a transaction", "a function");
    checkNoGenerator(work, "a transaction");
    checkKnown(options, { signal: SIGNAL });
    const signal = options.signal ? AbortSignal.any([log.closing, options.signal]) : log.closing;
    const backoff = conflictBackoff(log.calls.random);
    const backOff = () => waitFor(log.calls.clock, backoff.nextDelayMs(), signal);
    const timeout = new ConflictTimeout(log.calls.clock, log.timeoutMs);
    for (; !signal.aborted; await backOff()) {
        const staging = new Staging(log, () => signal);
        let result;
        try {
            result = await work(staging);
            staging.end();
            await staging.outputs();
        }
        catch (thrown) {
            staging.end();
            const error = await staging.checkReads(signal, timeout);
            if (!isConflict(error))
                throw thrown;
            timeout.note(error);
            continue;
        }
        if (signal.aborted)
            break;
        // `close` waits for a commit, because canceling it would leave its outcome unknown.
        const committing = staging.commit(options.signal, undefined, timeout);
        log.commits?.add(committing);
        try {
            await committing;
            return result;
        }
        catch (thrown) {
            if (!isConflict(thrown))
                throw thrown;
            timeout.note(thrown);
        }
        finally {
            log.commits?.delete(committing);
        }
    }
    throw canceled(signal, false);
}
