// Generated from src/base/ring.ts by "npm run generate -- code". Do not edit.
/**
 * A member of a doubly linked ring, which keeps items in the order of their last use. Moving one allocates nothing, whereas
 * deleting it from a `Map` and adding it again soon allocates a new table (see `IndexedSet`).
 *
 * The owner of a ring keeps one member as its end. That follows the newest item, and precedes the oldest.
 */
export class RingMember {
    older = this;
    newer = this;
    /** Does nothing if the member is not linked. */
    unlink() {
        this.older.newer = this.newer;
        this.newer.older = this.older;
        // A former member in the old generation would otherwise keep its successors in memory, and they theirs.
        this.older = this;
        this.newer = this;
    }
    /** The member must be new or unlinked. */
    linkBefore(newer) {
        this.older = newer.older;
        this.newer = newer;
        newer.older.newer = this;
        newer.older = this;
    }
}
