import { ProglogError } from "../../base/errors.ts";
import { RequestContext } from "../context.ts";

/**
 * The context in which a request works on one partition while it also works on others. It has the request's caller, deadline
 * and budgets, and its own share of the memory for responses. The meter counts only the whole request.
 */
export class PartContext extends RequestContext {
  readonly #whole: RequestContext;
  readonly #stopFollowing: () => void;

  constructor(whole: RequestContext) {
    super(whole.entrance, whole.origin, whole.channel, whole.server);
    this.#whole = whole;
    this.usesStreamRecords = whole.usesStreamRecords;
    this.startMs = whole.startMs;
    this.deadlineMs = whole.deadlineMs;
    this.giveUpMs = whole.giveUpMs;
    this.access = whole.access;
    this.span = whole.span;
    this.budgets = { ...whole.budgets, body: undefined, intake: undefined, openShare: undefined };
    this.share = whole.share?.another();
    this.#stopFollowing = whole.whenAborted(() => this.abort(whole.reason as ProglogError));
  }

  override get responseShare() {
    if (!this.isOver) this.share ??= this.#whole.responseShare?.another();
    return this.share;
  }

  override cancelIfClientEnds(): void {
    this.#whole.cancelIfClientEnds();
  }

  /** Stops what the part is still doing, and releases its memory. The whole request must call it for every part. */
  end(): void {
    if (this.isOver) return;
    this.#stopFollowing();
    this.abort(PART_ENDED);
    this.release();
    this.runEndings();
  }

  protected override onAborted(): void {
    // A part that waits for memory must notice that it has to end.
    this.closeShare();
  }
}

const PART_ENDED = new ProglogError("CANCELED", "The call no longer needs this partition");
