import { request as httpRequest, type IncomingMessage, STATUS_CODES } from "node:http";
import { request as httpsRequest } from "node:https";
import { onAbort } from "../../base/abortable.ts";
import { DAY_MS } from "../../base/units.ts";
import type { Handler, Job, JobFailure } from "./handler.ts";
import { type HeaderOptions, requestHeaders } from "./webhook-headers.ts";
import { Rejections } from "./webhook-rejections.ts";

export interface Webhook extends HeaderOptions {
  readonly url: URL;
}

/** The status decides the outcome. The body is read only within these limits, for the reason of a failure. */
const BODY_BYTES_MAX = 65_536;
const BODY_MS_MAX = 1_000;
const EXCERPT_LENGTH_MAX = 300;

const UNREACHABLE_PAUSE_MS = 2_000;
/** The response to one record must not stop the others for long. */
const PAUSE_MS_MAX = 60_000;

/** The codes of errors that occur before a request is sent. */
const UNREACHABLE =
  /^E(CONNREFUSED|NOTFOUND|AI_AGAIN|HOSTUNREACH|NETUNREACH|PROTO)$|CERT|^UNABLE_TO_|WRONG_VERSION/;

/** Statuses that, like redirects, can be caused by the record, but also by a wrong URL or wrong credentials. */
const REJECTED = [401, 403, 404, 405, 410];
/** After this many different records were rejected in a row, the worker says that it may be misconfigured. */
const SUSPICIOUS_STREAK = 20;
const OVERLOADED = [429, 503];

/** Shorter parts of the URL and the headers are not treated as secrets. */
const SECRET_LENGTH_MIN = 8;

/** Posts each record's value. Messages name only the URL's origin, because its path may be a secret. */
export function webhookHandler(webhook: Webhook, permanentCodes: readonly number[]): Handler {
  const { url } = webhook;
  const rejections = new Rejections();
  const rejectionOf = (job: Job, code: number, leastMs: number): Partial<JobFailure> => {
    const wasSuspicious = rejections.streak >= SUSPICIOUS_STREAK;
    const postponedMs = rejections.noteRejection(job.idempotencyKey);
    const isSuspicious = !wasSuspicious && rejections.streak >= SUSPICIOUS_STREAK;
    return {
      ...(postponedMs && { isUncounted: true, delayMs: Math.max(postponedMs, leastMs) }),
      ...(isSuspicious && {
        suspicion: `${url.origin} has rejected ${SUSPICIOUS_STREAK} records in a row. Check the URL and the credentials, or add --dead-letter-on ${code} if the records are the cause`,
      }),
    };
  };
  return {
    noun: "request",
    async handle(job, signal) {
      const headers = requestHeaders(job, webhook);
      let response: IncomingMessage;
      try {
        response = await post(url, headers, job.record.value, signal);
      } catch (thrown) {
        return connectionFailure(url, thrown as NodeJS.ErrnoException);
      }
      const code = response.statusCode ?? 0;
      const isSuccess = code >= 200 && code < 300;
      if (isSuccess) rejections.noteSuccess(job.idempotencyKey);
      const body = await readBody(response);
      if (isSuccess) return undefined;
      const isRedirect = code >= 300 && code < 400;
      const title = `HTTP ${code} ${STATUS_CODES[code] ?? ""}`.trim();
      const status = isRedirect ? `${title} (redirects are not followed)` : title;
      const delayMs = retryAfterMs(response.headers, Date.now());
      const isOverloaded = delayMs > 0 && OVERLOADED.includes(code);
      const isRejected = (isRedirect || REJECTED.includes(code)) && !permanentCodes.includes(code);
      return {
        reason: `${status}\n${excerptOf(body, webhook)}`.trim(),
        code,
        ...(delayMs > 0 && { delayMs }),
        ...(isOverloaded && { pauseMs: Math.min(delayMs, PAUSE_MS_MAX) }),
        ...(isRejected && rejectionOf(job, code, delayMs)),
      };
    },
  };
}

/** Unlike `fetch`, these modules have no time limits of their own, and refuse no ports. */
function post(
  url: URL,
  headers: Record<string, string>,
  body: Uint8Array,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const { promise, resolve, reject } = Promise.withResolvers<IncomingMessage>();
  const send = url.protocol === "https:" ? httpsRequest : httpRequest;
  const request = send(url, { method: "POST", headers }, resolve).on("error", reject).end(body);
  const stopListening = onAbort(signal, () => {
    request.destroy();
    reject(new Error("the request was canceled"));
  });
  return promise.finally(stopListening);
}

async function readBody(response: IncomingMessage): Promise<string> {
  const timer = setTimeout(() => response.destroy(), BODY_MS_MAX);
  let body = Buffer.alloc(0);
  try {
    for await (const chunk of response) {
      body = Buffer.concat([body, chunk]);
      if (body.length > BODY_BYTES_MAX) break;
    }
  } catch {
    // An incomplete body does not change the outcome.
  }
  clearTimeout(timer);
  return body.toString();
}

function connectionFailure(url: URL, { code, message }: NodeJS.ErrnoException): JobFailure {
  if (!UNREACHABLE.test(code ?? "")) {
    return { reason: `no response from ${url.origin}: ${code ?? message}` };
  }
  const reason = `cannot connect to ${url.origin}: ${code}`;
  return { reason, isUncounted: true, pauseMs: UNREACHABLE_PAUSE_MS };
}

/** The beginning of a response on one line. Error pages often repeat the request's path or credentials. */
function excerptOf(body: string, { url, headers }: Webhook): string {
  const parts = [url.pathname, url.search, ...url.searchParams.values(), ...Object.values(headers)];
  return [...parts, ...parts.flatMap((part) => part.split(/[ /]/))]
    .filter(({ length }) => length >= SECRET_LENGTH_MIN)
    .reduce((text, secret) => text.replaceAll(secret, "[redacted]"), body)
    .replaceAll(/[\s\p{Cc}]+/gu, " ")
    .trim()
    .slice(0, EXCERPT_LENGTH_MAX)
    .toWellFormed();
}

/** Reads Retry-After, up to a day; 0 if it is absent or invalid. A date counts from the response's own, if it has one. */
export function retryAfterMs(headers: IncomingMessage["headers"], nowMs: number): number {
  const text = headers["retry-after"] ?? "";
  const timeOf = (date = "") => (date.endsWith(" GMT") ? Date.parse(date) : Number.NaN);
  const delayMs = /^\d+(\.\d+)?$/.test(text)
    ? Math.ceil(Number(text) * 1_000)
    : timeOf(text) - (timeOf(headers.date) || nowMs);
  return delayMs > 0 ? Math.min(delayMs, DAY_MS) : 0;
}
