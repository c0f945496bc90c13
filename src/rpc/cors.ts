import { cors } from "@connectrpc/connect";
import type { Clock, Logger } from "../base/environment.ts";
import { shortened } from "../base/errors.ts";
import { KIB } from "../base/units.ts";
import { SERVER_HEADERS } from "../frontend/http-origin.ts";
import { FieldSection, fieldText, type HttpHeaders, type HttpStream } from "../http/stream.ts";

/** Between two lines in the log about refused web pages. */
const REFUSED_LINE_MS = 60_000;
const SHOWN_CHARACTERS_MAX = 200;

/** How long a browser may remember the answer to a preflight. */
const PREFLIGHT_AGE_S = 7200;

/** The answer to a preflight repeats the requested names, so their length bounds its memory. */
const REQUESTED_CHARACTERS_MAX = 2 * KIB;

/** A field name in lowercase (RFC 9110, section 5.1), without `*`, which would allow every name. */
const FIELD_NAME = /^[\w!#$%&'+.^`|~-]+$/;
/** Fields in which a proxy describes its client. A proxy in front of this server may trust them. */
const PROXY_FIELD = /^(?:forwarded|x-forwarded-.*|x-real-ip|via)$/;

const ALLOWED_METHODS: readonly string[] = [...cors.allowedMethods, "HEAD", "PUT", "DELETE"];
const EXPOSED_HEADERS = [
  ...[...cors.exposedHeaders, "Stream-Closed", "Stream-Expires-At", "Stream-TTL"],
  ...["Producer-Epoch", "Producer-Seq", "ETag", "Idempotent-Replayed", "Location"],
  ...["Proglog-Cluster-Id", "Proglog-Partition"],
  ...["Producer-Expected-Seq", "Producer-Received-Seq"],
  ...["Stream-Cursor", "Stream-Next-Offset", "Stream-SSE-Data-Encoding", "Stream-Up-To-Date"],
].join(", ");

/**
 * Allows web pages of the given origins to call this server. Without origins no field is sent, and browsers refuse
 * pages of other origins.
 *
 * Only an origin that is listed by name may use the credentials that a browser adds by itself: a client certificate,
 * and the cookies or password for a proxy. With `*`, every site that a user visits could otherwise act as that user.
 *
 * @param origins such as `https://example.com`; `*` for all
 */
export class Cors {
  readonly #origins: ReadonlySet<string>;
  readonly #clock: Clock;
  readonly #logger: Logger;
  /** No other refusal is logged before this time. */
  #nextLineMs = Number.NEGATIVE_INFINITY;

  constructor(origins: readonly string[], clock: Clock, logger: Logger) {
    this.#origins = new Set(origins.map(toOrigin));
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Answers a preflight. @returns false when the request is none */
  answerPreflight(stream: HttpStream): boolean {
    const { headers, method } = stream;
    const isPreflight =
      method === "OPTIONS" &&
      headers.origin !== undefined &&
      headers["access-control-request-method"] !== undefined;
    if (isPreflight) stream.respondOnly(new FieldSection(204, this.#preflightFields(headers)));
    return isPreflight;
  }

  /** Fields for the response to a request with `headers`, unless it is a preflight. */
  fieldsFor(headers: HttpHeaders): Record<string, string> | undefined {
    // Caches may keep responses to GET: they must know that the origin matters.
    if (this.#origins.size === 0) return undefined;
    const { origin } = headers;
    if (origin === undefined || !this.allows(origin)) return { vary: "Origin" };
    return {
      vary: "Origin",
      "access-control-allow-origin": this.#isNamed(origin) ? origin : "*",
      ...(this.allowsCredentials(origin) && { "access-control-allow-credentials": "true" }),
      "access-control-expose-headers": EXPOSED_HEADERS,
    };
  }

  #preflightFields(headers: HttpHeaders): Record<string, string> {
    const { "access-control-expose-headers": exposed, ...fields } = this.fieldsFor(headers) ?? {};
    const origin = shortened(`${headers.origin}`, SHOWN_CHARACTERS_MAX);
    if (exposed === undefined) {
      if (this.#mayLog()) {
        this.#logger.warn(
          "Refused a cross-origin request: to allow it, add its origin to --cors-origins",
          { origin },
        );
      }
      return fields;
    }
    const method = fieldText(headers, "access-control-request-method") ?? "";
    const list = fieldText(headers, "access-control-request-headers") ?? "";
    const names = list.length > REQUESTED_CHARACTERS_MAX ? undefined : namesIn(list);
    const refusedHeader = names === undefined ? list : names.find((name) => !maySend(name));
    const refused = ALLOWED_METHODS.includes(method) ? refusedHeader : method;
    if (refused !== undefined && this.#mayLog()) {
      this.#logger.warn("Refused a method or header that web pages may not send", {
        origin,
        refused: shortened(refused, SHOWN_CHARACTERS_MAX),
      });
    }
    const allowed = names?.filter(maySend) ?? [];
    return {
      ...fields,
      vary: "Origin, Access-Control-Request-Headers",
      "access-control-allow-methods": ALLOWED_METHODS.join(", "),
      ...(allowed.length > 0 && { "access-control-allow-headers": allowed.join(", ") }),
      "access-control-max-age": `${PREFLIGHT_AGE_S}`,
    };
  }

  /** Browsers do not tell the page why a call failed, so refusals are logged, at a rate that no caller can raise. */
  #mayLog(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#nextLineMs) return false;
    this.#nextLineMs = nowMs + REFUSED_LINE_MS;
    return true;
  }

  /** Whether pages of the origin may call. */
  allows(origin: string): boolean {
    return this.#origins.has("*") || this.#origins.has(origin.toLowerCase());
  }

  /** Whether pages of the origin may use the credentials that a browser adds by itself. */
  allowsCredentials(origin: string): boolean {
    // Any site can get the origin "null", with a sandboxed frame.
    return origin !== "null" && this.#isNamed(origin);
  }

  #isNamed(origin: string): boolean {
    return origin !== "*" && this.#origins.has(origin.toLowerCase());
  }
}

/** As browsers write it: without the scheme's default port, and without a path. */
function toOrigin(text: string): string {
  const origin = URL.canParse(text) ? new URL(text).origin : "null";
  // URL knows origins only for http and https, not for extensions.
  return origin === "null" ? text.toLowerCase().replace(/\/$/, "") : origin;
}

function namesIn(list: string): string[] {
  const names = list.split(",").map((name) => name.trim().toLowerCase());
  return names.filter((name) => name !== "");
}

/** A page must not pose as another server or as a proxy. Some proxies treat `_` in a name as `-`. */
function maySend(name: string): boolean {
  const plain = name.replaceAll("_", "-");
  return FIELD_NAME.test(name) && !SERVER_HEADERS.has(plain) && !PROXY_FIELD.test(plain);
}
