import type { Logger } from "../base/environment.ts";
import { InvariantError, ProglogError } from "../base/errors.ts";
import type { PartitionAddress } from "../cluster/cluster-view.ts";

/** Quarantines the partition of a request in which an assertion has failed, or else stops the server (ADR 3). */
export type OnBrokenInvariant = (error: InvariantError, partition?: PartitionAddress) => void;

/** Converts anything that an operation throws into an error of our table, and logs the unexpected ones. */
export class Failures {
  readonly #logger: Logger;
  readonly #onBrokenInvariant: OnBrokenInvariant;
  readonly #idPrefix: string;
  #unknownCount = 0;

  /** @param idPrefix begins the IDs of internal errors, so that those of two runs differ */
  constructor(logger: Logger, idPrefix: string, onBrokenInvariant: OnBrokenInvariant) {
    this.#logger = logger;
    this.#idPrefix = idPrefix;
    this.#onBrokenInvariant = onBrokenInvariant;
  }

  /** @param reason why the call was aborted, if it was: this is what the client is told, whatever a layer below threw */
  toProglogError(
    thrown: unknown,
    method: string,
    reason?: ProglogError,
    partition?: PartitionAddress,
  ): ProglogError {
    if (thrown instanceof ProglogError) return withTrueReason(thrown, reason);
    const isAbort = thrown instanceof Error && thrown.name === "AbortError";
    if (reason !== undefined && isAbort) return reason;
    return this.#internal(thrown, method, partition);
  }

  /** For a client's error that the protocol calls INTERNAL. It is no defect, and must not fill the log. */
  clientInternal(message: string, method: string): ProglogError {
    const requestId = this.#nextId();
    this.#logger.debug(message, { method, requestId });
    return new ProglogError("INTERNAL", message, { metadata: { requestId } });
  }

  #nextId(): string {
    this.#unknownCount += 1;
    return `${this.#idPrefix}-${this.#unknownCount}`;
  }

  /** Its text may contain paths or secrets, so it is logged, and the client gets its id. */
  #internal(
    thrown: unknown,
    method: string,
    partition: PartitionAddress | undefined,
  ): ProglogError {
    const requestId = this.#nextId();
    this.#logger.error("A call failed with an unexpected error", { method, requestId }, thrown);
    if (thrown instanceof InvariantError) this.#onBrokenInvariant(thrown, partition);
    return new ProglogError("INTERNAL", "Internal error", {
      metadata: { requestId },
      cause: thrown,
    });
  }
}

/** The layers below know that the call was aborted, but not always why. */
function withTrueReason(error: ProglogError, cause: ProglogError | undefined): ProglogError {
  if (error.reason !== "CANCELED" || cause === undefined || cause.reason === "CANCELED")
    return error;
  return new ProglogError(cause.reason, cause.message, {
    metadata: { ...cause.metadata, ...error.metadata },
    cause: error,
  });
}
