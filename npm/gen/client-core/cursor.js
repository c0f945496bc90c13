// Generated from src/client-core/cursor.ts by "npm run generate -- code". Do not edit.
/** Keeps the cursor of a reader current. */
import { earlierIdOf, extendCursor, formatCursor } from "../base/cursor.js";
import { layoutOf } from "./partition-layout.js";
/**
 * Extends a cursor by the partitions that have been added to its topic (ADR 57).
 * @param metadata of the error with which a server has refused the cursor's ID
 * @returns undefined if that error has another cause
 */
export function afterGrowth(cursor, metadata) {
    if (metadata === undefined || earlierIdOf(metadata) !== `${cursor.topicId}`)
        return undefined;
    return extendCursor(cursor, layoutOf(metadata));
}
/** Changes after which the positions are copied, if the topic has fewer partitions than this. */
const CHANGES_MIN = 256;
/**
 * Tracks a reader's positions, and gives a cursor for any moment at a constant cost. It keeps a copy of the positions
 * and a list of the changes since, which a mark shares. The cost of the copy is spread over as many changes.
 */
export class CursorTracker {
    moveCount = 0;
    #base;
    /** The partition, offset and clean offset of each change. */
    #changes = [];
    constructor(start) {
        this.#base = start;
    }
    move(partition, offset, cleanOffset) {
        if (this.#changes.length >= 3 * Math.max(CHANGES_MIN, this.#base.positions.length)) {
            this.#base = this.cursor;
            this.#changes = [];
        }
        this.#changes.push(partition, offset, cleanOffset);
        this.moveCount += 1;
    }
    /** Applies to the present position and to later ones. */
    setBeforeSplit(isBeforeSplit) {
        if (isBeforeSplit === (this.#base.isBeforeSplit ?? false))
            return;
        this.#base = { ...this.cursor, isBeforeSplit };
        this.#changes = [];
    }
    get cursor() {
        return withChanges(this.#base, this.#changes, this.#changes.length);
    }
    /** @returns a function that makes the text of the present cursor, however the reader has moved since */
    mark() {
        const base = this.#base;
        const changes = this.#changes;
        const { length } = changes;
        return () => formatCursor(withChanges(base, changes, length));
    }
}
function withChanges(base, changes, length) {
    const positions = [...base.positions];
    for (let at = 0; at < length; at += 3) {
        const position = { offset: changes[at + 1] ?? 0, cleanOffset: changes[at + 2] ?? 0 };
        positions[changes[at] ?? 0] = position;
    }
    return { ...base, positions };
}
