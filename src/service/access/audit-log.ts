import { describeGrant } from "../../access/grants.ts";
import type { Clock, Logger } from "../../base/environment.ts";
import { type ProglogError, shortened } from "../../base/errors.ts";
import type { Change, RequestContext } from "../context.ts";
import type { Origin } from "../origin.ts";
import type { RequestAccess } from "./request-access.ts";

/** Further refusals within a second share one line: refused callers must not fill the disk. */
const REFUSALS_PER_SECOND_MAX = 20;
const SHOWN_CHARACTERS_MAX = 200;

/** What is logged about a request, including one for a page. */
export interface AuditedRequest {
  /** The name of the entrance, or the path of a page. */
  readonly method: string;
  readonly origin: Origin;
  readonly access: RequestAccess;
  /** See {@link RequestContext.waitsForLimits}. */
  readonly waitsForLimits?: boolean;
}

/** Logs refused calls, and changes of topics, groups, the cluster or access. Never logs secrets or records. */
export class AuditLog {
  readonly #logger: Logger;
  readonly #clock: Clock;
  /** Refusals within the current second. */
  #refusals = 0;

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  refused(context: AuditedRequest, { reason, metadata }: ProglogError): void {
    if (reason === "RATE_LIMITED" && context.waitsForLimits === true) return;
    if (!this.#countRefusal()) return;
    this.#logger.warn("Refused a call", {
      ...fieldsOf(context),
      caller: metadata["caller"] ?? context.access.caller?.name,
      topic: metadata["topic"],
      host: metadata["host"],
      origin: metadata["origin"],
      reason,
    });
  }

  /** Logs a change when its call has ended. Call it when the change has been allowed. */
  changes(context: RequestContext, change: Change): void {
    context.whenOver(() => {
      const error = context.outcome?.reason;
      // Every member of a consumer group may try to create it when it starts.
      if (error === "GROUP_EXISTS") return;
      // Callers that may only read can repeat a change as cheaply as a refused call, if it fails or they are anonymous.
      const { needs } = context.access;
      const isOfReader = needs !== undefined && "action" in needs && needs.action === "consume";
      if (
        (error !== undefined || context.access.isAnonymous) &&
        isOfReader &&
        !this.#countRefusal()
      )
        return;
      // After some errors the result of the change is not known.
      const message = error === undefined ? "Made a change" : "A change ended with an error";
      this.#logger.info(message, {
        ...fieldsOf(context),
        caller: context.access.caller?.name,
        callerKind: context.access.caller?.kind,
        subject: shown(change.topic || change.name || change.serverId || change.address),
        group: shown(change.group),
        ...(change.transaction !== undefined && { transaction: change.transaction }),
        grants: grantsOf(change),
        outcome: error ?? "done",
      });
    });
  }

  /** @returns false when the refusal is only counted, and gets no line of its own */
  #countRefusal(): boolean {
    if (this.#refusals === 0) this.#clock.schedule(1_000, () => this.#endSecond());
    this.#refusals += 1;
    return this.#refusals <= REFUSALS_PER_SECOND_MAX;
  }

  #endSecond(): void {
    const count = this.#refusals - REFUSALS_PER_SECOND_MAX;
    if (count > 0) this.#logger.warn("Refused more calls", { count });
    this.#refusals = 0;
  }
}

export function fieldsOf({ method, origin }: AuditedRequest) {
  return { method, from: origin.connection.remoteAddress, requestId: shown(origin.requestId) };
}

/** The grants of a change, such as `consume on orders*`. */
function grantsOf({ grants = [] }: Change): string | undefined {
  return grants.map(describeGrant).join("; ") || undefined;
}

function shown(text: string | undefined): string | undefined {
  return text ? shortened(text, SHOWN_CHARACTERS_MAX) : undefined;
}
