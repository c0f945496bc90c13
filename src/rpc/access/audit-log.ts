import type { Clock, Logger } from "../../base/environment.ts";
import { type ProglogError, shortened } from "../../base/errors.ts";
import { Action, type Grant } from "../../gen/proglog/v1/access_service_pb.ts";
import type { Call } from "../calls/call.ts";

/** Further refusals within a second share one line: refused callers must not fill the disk. */
const REFUSALS_PER_SECOND_MAX = 20;
const SHOWN_CHARACTERS_MAX = 200;

/** Fields that name the subject of a change, the most specific first. */
const SUBJECT_FIELDS = ["topic", "name", "serverId", "address"] as const;

/** What is logged of a call, or of a request for a page. */
export interface AuditedCall {
  /** The method's name, or the path of a page. */
  readonly method: string;
  readonly connection: Call["connection"];
  readonly headers: Call["headers"];
  readonly caller?: Call["caller"];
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

  refused(call: AuditedCall, { reason, metadata }: ProglogError): void {
    if (!this.#countRefusal()) return;
    this.#logger.warn("Refused a call", {
      ...fieldsOf(call),
      caller: metadata["caller"] ?? call.caller?.name,
      topic: metadata["topic"],
      host: metadata["host"],
      origin: metadata["origin"],
      reason,
    });
  }

  /** Logs a change when its call has ended. Call it when the change has been allowed. */
  changes(call: Call, request: object): void {
    call.whenOver(() => {
      const error = call.outcome?.reason;
      // Every member of a consumer group may try to create it when it starts.
      if (error === "GROUP_EXISTS") return;
      // Callers that may only read can repeat a change as cheaply as a refused call, if it fails or they are anonymous.
      const isOfReader = call.needs?.needs === "topic" && call.needs.action === "consume";
      if ((error !== undefined || call.isAnonymous) && isOfReader && !this.#countRefusal()) return;
      // After some errors the result of the change is not known.
      const message = error === undefined ? "Made a change" : "A change ended with an error";
      this.#logger.info(message, {
        ...fieldsOf(call),
        caller: call.caller?.name,
        callerKind: call.caller?.kind,
        subject: subjectOf(request),
        group: textOf(request, "group"),
        grants: grantsOf(request),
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

function fieldsOf({ method, connection, headers }: AuditedCall) {
  return { method, from: connection.remoteAddress, requestId: textOf(headers, "x-request-id") };
}

const ACTION_NAMES: ReadonlyMap<unknown, string> = new Map(
  Object.entries(Action).map(([name, value]) => [value, name.toLowerCase()]),
);

/** The grants in a request about access: `consume on orders*`. */
function grantsOf(request: object): string | undefined {
  const { grants = [] } = request as { readonly grants?: readonly Grant[] };
  if (grants.length === 0) return undefined;
  const shown = grants.map(({ actions, topic }) => {
    const names = actions.map((action) => ACTION_NAMES.get(action));
    return `${names.join(", ")} on ${topic}`;
  });
  return shown.join("; ");
}

function subjectOf(request: object): string | undefined {
  for (const name of SUBJECT_FIELDS) {
    const text = textOf(request, name);
    if (text !== undefined) return text;
  }
  const { server } = request as { readonly server?: { readonly id?: string } };
  return server?.id;
}

/** The shortened value of a field; undefined when it is empty or not a string. */
function textOf(fields: object, name: string): string | undefined {
  const value = (fields as Readonly<Record<string, unknown>>)[name];
  if (typeof value !== "string" || value === "") return undefined;
  return shortened(value, SHOWN_CHARACTERS_MAX);
}
