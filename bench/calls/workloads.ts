/** The workloads of `npm run bench -- calls`. Results and tables refer to them by `id`. */
import type { Workload } from "../compare/workloads.ts";

export const ORIGIN = "http://localhost:5173";

const AGENTS = {
  Chromium:
    "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/140.0.0.0 Safari/537.36",
  Safari:
    "Mozilla/5.0 (Macintosh; Intel Mac OS X 10_15_7) AppleWebKit/605.1.15 (KHTML, like Gecko) Version/26.0 Safari/605.1.15",
};

const PROTOCOLS = { json: "JSON", "grpc-web": "gRPC-Web", grpc: "gRPC" };
const PAGE_PROTOCOLS = ["grpc-web", "json"] as const;
const METHODS = { produce: "Produce", consume: "Consume", latest: "GetLatest" };

/** The versions of HTTP, and whether the calls in flight share a connection. */
const TRANSPORTS = {
  http1: { label: "HTTP/1.1, separate connections", flags: {} },
  "h2-shared": { label: "HTTP/2, shared connection", flags: { http2: "true" } },
  "h2-separate": {
    label: "HTTP/2, separate connections",
    flags: { http2: "true", separate: "true" },
  },
  "tls-h2-separate": {
    label: "HTTP/2 with TLS, separate connections",
    flags: { http2: "true", separate: "true" },
  },
} as const;

export interface Row extends Workload {
  readonly needsTls?: boolean;
  /** Only a paced tail has it: the row without pauses, which warms up the servers. */
  readonly unpaced?: Row;
  readonly isProglogOnly?: boolean;
}

/** The ID names the transport only if that is not the protocol's default. */
function call(
  mode: keyof typeof METHODS,
  batch: number,
  protocol: keyof typeof PROTOCOLS,
  transport?: keyof typeof TRANSPORTS,
): Row {
  const { label, flags } = TRANSPORTS[transport ?? (protocol === "grpc" ? "h2-shared" : "http1")];
  return {
    id: [mode, batch, protocol, ...(transport === undefined ? [] : [transport])].join("-"),
    label: `${METHODS[mode]} ${batch}, ${PROTOCOLS[protocol]}, ${label}`,
    flags: { mode, batch, protocol, ...flags },
    needsTls: transport === "tls-h2-separate",
  };
}

/** The README's first call, which is measured on every runtime. */
export const FIRST_CALL = call("produce", 1, "json");

export const CALLS: readonly Row[] = [
  FIRST_CALL,
  call("produce", 1, "grpc"),
  call("consume", 1, "json"),
  call("consume", 1, "json", "h2-shared"),
  call("consume", 1, "json", "h2-separate"),
  call("consume", 1, "json", "tls-h2-separate"),
  call("consume", 1, "grpc-web"),
  call("latest", 1, "json"),
  call("latest", 1, "grpc"),
  call("latest", 1, "grpc", "h2-separate"),
  call("produce", 100, "json"),
];

type PageProtocol = (typeof PAGE_PROTOCOLS)[number];

function busyTail(protocol: PageProtocol): Row {
  return {
    id: `tail-${protocol}`,
    label: `Back to back, ${PROTOCOLS[protocol]}, ${TRANSPORTS.http1.label}`,
    flags: { mode: "tail", protocol, origin: ORIGIN, agent: AGENTS.Chromium },
  };
}

function pacedTail(protocol: PageProtocol, browser: keyof typeof AGENTS): Row {
  const unpaced = busyTail(protocol);
  return {
    id: `paced-${protocol}-${browser.toLowerCase()}`,
    label: `One record per second, ${PROTOCOLS[protocol]}, ${TRANSPORTS.http1.label}, ${browser}`,
    flags: { ...unpaced.flags, agent: AGENTS[browser], interval: "1s" },
    unpaced,
    // The reference treats all browsers alike.
    isProglogOnly: browser === "Safari",
  };
}

export const TAILS: readonly Row[] = [
  ...PAGE_PROTOCOLS.map(busyTail),
  ...PAGE_PROTOCOLS.map((protocol) => pacedTail(protocol, "Chromium")),
  ...PAGE_PROTOCOLS.map((protocol) => pacedTail(protocol, "Safari")),
];

export const ROWS: readonly Row[] = [...CALLS, ...TAILS];
