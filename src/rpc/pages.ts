import { apiHelp } from "../base/api-help.ts";
import { encodeText } from "../base/bytes.ts";
import type { Clock, Logger } from "../base/environment.ts";
import { ProglogError, shortened } from "../base/errors.ts";
import { pause } from "../base/pause.ts";
import { type ErrorCode, REASONS } from "../base/reasons.ts";
import { type BrowserRules, HttpOrigin } from "../frontend/http-origin.ts";
import { baseUrlOf, type Fields, type HttpStream, reply } from "../http/stream.ts";
import type { AccessGuard } from "../service/access/guard.ts";
import { isPublic } from "../service/access/rules.ts";
import type { ServingState } from "../service/serving-state.ts";

/** Counts the bytes of a page until its client has read them. */
export type HoldPage = (stream: HttpStream, bytes: number) => void;

/** Characters of a path or an origin that are shown. */
const SHOWN_CHARACTERS_MAX = 200;

const TEXT_TYPE = "text/plain; charset=utf-8";
const METRICS_TYPE = "text/plain; version=0.0.4; charset=utf-8";

/** Status codes of errors about the caller. */
const STATUSES: Readonly<Partial<Record<ErrorCode, number>>> = {
  unauthenticated: 401,
  permission_denied: 403,
  resource_exhausted: 429,
  unavailable: 503,
};

interface Page {
  readonly status: number;
  readonly text: string | Uint8Array;
  /** Default: plain text. */
  readonly type?: string;
}

/** What the pages show, and who may see them. */
export interface PageContext {
  readonly state: ServingState;
  readonly version: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** In the text format of Prometheus; absent: there are none. */
  readonly metrics?: (() => Promise<Uint8Array>) | undefined;
  /** Replaces `metrics` for callers that are neither anonymous nor end users. It may name other callers. */
  readonly trustedMetrics?: (() => Promise<Uint8Array>) | undefined;
  readonly hold: HoldPage;
  /** A sentence for a request with an unknown path. Absent: this port has no API. */
  readonly adviceFor?: (path: string) => string;
  /** Why the server at this address, or any server, must not be stopped now; absent: this port does not tell. */
  readonly restartBlockers?: (address: string | undefined) => Promise<readonly string[]>;
  /** Absent: everybody may see every page. */
  readonly guard?: AccessGuard | undefined;
  readonly browsers?: BrowserRules | undefined;
}

/** Serves probes, metrics, and help for a browser. @param added fields of the response, such as those of CORS */
export function answerPage(
  stream: HttpStream,
  path: string,
  context: PageContext,
  added: Fields | undefined,
): void {
  const answer = ({ status, text, type = TEXT_TYPE }: Page) => {
    const fields = {
      ...added,
      // `proglog doctor` compares the clocks of servers by this field.
      ...(path === "/livez" && {
        "proglog-time-ms": `${Math.floor(context.clock.wallUs() / 1_000)}`,
      }),
      ...(status === 405 && { allow: "GET, HEAD" }),
      ...(status === 401 && { "www-authenticate": "Bearer" }),
      "content-type": type,
      "cache-control": "no-store",
      "x-content-type-options": "nosniff",
    };
    const bytes = typeof text === "string" ? encodeText(text) : text;
    context.hold(stream, bytes.length);
    reply(stream, status, fields, bytes);
  };
  const page = pageOf(stream, path, context);
  // At once if possible: what the client has sent after the request may end the connection.
  if (page instanceof Promise) void page.then(answer);
  else answer(page);
}

function pageOf(stream: HttpStream, path: string, context: PageContext): Page | Promise<Page> {
  const { adviceFor, metrics, state, version } = context;
  const isPage = isPublic(path) && (path === "/" || path === "/livez" || path === "/readyz");
  if (!isPage && (path !== "/metrics" || metrics === undefined)) {
    const shown = shortened(path, SHOWN_CHARACTERS_MAX);
    return {
      status: 404,
      text: `No method or page exists at "${shown}". ${adviceFor?.(path) ?? PROBES_ONLY}\n`,
    };
  }
  if (stream.method !== "GET" && stream.method !== "HEAD") {
    return { status: 405, text: `${path} supports only GET and HEAD.\n` };
  }
  if (path === "/livez") return { status: 200, text: "ok\n" };
  if (path === "/readyz") {
    const address = new URLSearchParams(/\?.*/.exec(stream.target)?.[0]).get("restart");
    return address === null ? readiness(state) : restartReadiness(address, context);
  }
  if (path === "/" || metrics === undefined) {
    const about = adviceFor === undefined ? PROBES_ONLY : aboutApi(stream);
    return { status: 200, text: help(version, about) };
  }
  return metricsPage(stream, path, metrics, context);
}

/**
 * Prints a page once for all requests that arrive together, because printing the metrics blocks the server for
 * milliseconds. It begins after the last of them has arrived, so none gets an outdated page.
 */
export function sharedPage(print: () => Promise<string>, clock: Clock): () => Promise<Uint8Array> {
  let next: Promise<Uint8Array> | undefined;
  return () => {
    next ??= pause(clock, 0).then(async () => {
      next = undefined;
      return encodeText(await print());
    });
    return next;
  };
}

async function metricsPage(
  stream: HttpStream,
  path: string,
  metrics: () => Promise<Uint8Array>,
  { guard, browsers, logger, trustedMetrics = metrics }: PageContext,
): Promise<Page> {
  try {
    const entry = await guard?.enterPage(path, new HttpOrigin(stream, "connect", browsers));
    const text = await (entry?.isUntrusted === false ? trustedMetrics : metrics)();
    entry?.meter?.use("bytes", text.length);
    return { status: 200, text, type: METRICS_TYPE };
  } catch (error) {
    const status = error instanceof ProglogError ? STATUSES[REASONS[error.reason].code] : undefined;
    if (status !== undefined) return { status, text: `${(error as Error).message}\n` };
    logger.error("Cannot collect metrics", {}, error);
    return { status: 500, text: "Cannot collect metrics. See the server log for the cause.\n" };
  }
}

function readiness(state: ServingState): Page {
  if (state.isServing) {
    const fault = state.fault();
    return { status: 200, text: fault === undefined ? "ready\n" : `ready\n${fault}\n` };
  }
  if (state.isDraining) return { status: 503, text: `${state.refusal?.message ?? "draining"}\n` };
  if (state.isStale) {
    return {
      status: 503,
      text: "stale: this server is out of date or cannot reach a majority of its cluster\n",
    };
  }
  return { status: 503, text: `waiting for: ${state.waitingFor.join(", ")}\n` };
}

/** For rollouts: ready only if the cluster also tolerates the restart of a server. @param address empty: of any */
async function restartReadiness(
  address: string,
  { restartBlockers, state, logger }: PageContext,
): Promise<Page> {
  if (restartBlockers === undefined) {
    return { status: 404, text: "/readyz?restart is served only at --probe-listen.\n" };
  }
  try {
    const blockers = state.isServing ? await restartBlockers(address || undefined) : [];
    if (blockers.length === 0) return readiness(state);
    const details = "`proglog cluster status` has the details";
    return { status: 503, text: `a restart must wait: ${blockers.join(", ")}; ${details}\n` };
  } catch (error) {
    logger.error("Cannot read the cluster state", {}, error);
    return {
      status: 500,
      text: "Cannot read the cluster state. See the server log for the cause.\n",
    };
  }
}

/** The commands can be pasted into a shell, so they repeat only a host name that is harmless there. */
const PLAIN_URL = /^https?:\/\/[\w.:[\]-]+$/;

const PROBES_ONLY = "This port serves only probes and metrics.";

function aboutApi(stream: HttpStream): string {
  const used = baseUrlOf(stream);
  const baseUrl = PLAIN_URL.test(used) ? used : "http://HOST:PORT";
  return `${apiHelp(baseUrl)}

Streams take plain text: curl -d hello ${baseUrl}/streams/default/KEY

Open ${baseUrl}/ in a browser to see topics, records and the cluster.`;
}

function help(version: string, about: string): string {
  return `proglog ${version}, a commit log server.

${about}

GET /livez succeeds while the process is running. GET /readyz succeeds when the server accepts
calls. GET /metrics returns metrics in the Prometheus format.
`;
}
