import { ProglogError } from "../base/errors.ts";

/* Errors about a request. A `field` is named as the API reference spells it. */

export function fieldError(field: string, problem: string): ProglogError {
  return new ProglogError("FIELD_INVALID", `Cannot use ${field}: ${problem}`, {
    metadata: { field },
  });
}

/** @param requestBytesMax what a message may have */
export function tooLargeError(requestBytesMax: number, advice?: string): ProglogError {
  return new ProglogError(
    "REQUEST_TOO_LARGE",
    `Cannot read the request: a message exceeds the limit of ${requestBytesMax} bytes${advice ? `. ${advice}` : ""}`,
    { metadata: { requestBytesMax } },
  );
}

/** No part of a body has arrived for so long. */
export function silentError(timeoutMs: number): ProglogError {
  return new ProglogError(
    "DEADLINE_EXCEEDED",
    `Timed out waiting for the request body: no data arrived for ${timeoutMs} ms`,
    {
      metadata: { bodyTimeoutMs: timeoutMs },
    },
  );
}
