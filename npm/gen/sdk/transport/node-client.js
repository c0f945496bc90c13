// Generated from src/sdk/transport/node-client.ts by "npm run generate -- code". Do not edit.
import { AsyncLocalStorage } from "node:async_hooks";
import { Connected } from "../connected.js";
/** How long `close` waits for a handler that has called it. */
const OWN_HANDLER_MS = 1_000;
/** A client that knows whether a call comes from one of its handlers. Browsers have no means to tell. */
export class NodeClient extends Connected {
    #handler = new AsyncLocalStorage();
    async inHandler(work) {
        const handler = { isRunning: true };
        try {
            await this.#handler.run(handler, work);
        }
        finally {
            handler.isRunning = false;
        }
    }
    /**
     * A handler that awaits the result would wait for itself. The result cannot simply resolve at once, because a handler
     * may also begin a shutdown that ends the process, and return. So it resolves early only if the handler does not return.
     */
    close(extra) {
        const closed = super.close(extra);
        const handler = this.#handler.getStore();
        if (!handler?.isRunning)
            return closed;
        return new Promise((resolve, reject) => {
            const cancel = this.calls.clock.schedule(OWN_HANDLER_MS, () => {
                if (handler.isRunning)
                    resolve();
            });
            closed.finally(cancel).then(resolve, reject);
        });
    }
}
