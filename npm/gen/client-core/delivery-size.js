// Generated from src/client-core/delivery-size.ts by "npm run generate -- code". Do not edit.
/** A worker asks for more records at once until they take about this time. */
const TARGET_MS = 120;
/** It releases the records that it has not begun after this time, so that they do not wait for a slow one. */
export const SLOW_MS = 200;
const RECORDS_MAX = 100;
/**
 * Adapts the number of records that a worker asks for. A wasted record lowers it by more than a processed one raises it,
 * so that fewer records are wasted than processed, however the keys and the failures are distributed.
 */
export class DeliverySize {
    #batchSize;
    #size;
    /** @param batchSize the choice of a batch handler, which does not depend on its speed */
    constructor(batchSize) {
        this.#batchSize = batchSize;
        this.#size = batchSize ?? 1;
    }
    get count() {
        return Math.floor(this.#size);
    }
    /**
     * A slow handler has held up the rest of its delivery. If the size changed only when that handler ends, each free handler
     * would take all of those records, begin one, and hold up the others again.
     */
    shrink({ done, failed }) {
        this.#size = Math.min(this.#size, this.#batchSize ?? done + failed + 1);
    }
    adapt({ done, failed, wasted }, tookMs) {
        let size = this.#size - 2 * wasted;
        const grown = size + done + failed / 4;
        const fitting = ((done + failed) * TARGET_MS) / Math.max(tookMs, 1);
        if (this.#batchSize !== undefined)
            size = grown;
        else
            size = tookMs > SLOW_MS ? size / 2 : Math.max(size, Math.min(grown, fitting));
        this.#size = Math.max(1, Math.min(size, this.#batchSize ?? RECORDS_MAX));
    }
}
