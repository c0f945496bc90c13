import { ProglogError, shortened } from "../base/errors.ts";
import { fieldText, type HttpHeaders } from "../http/stream.ts";

const SHOWN_CHARACTERS_MAX = 200;

/** An IPv4 or a bracketed IPv6 address, as `URL` normalizes them. */
const IP_ADDRESS = /^(?:\d+\.\d+\.\d+\.\d+|\[.*\])$/;

/** Names that nobody can register in the public DNS, such as those of containers and of Kubernetes's services. */
const PRIVATE_NAME = /^[\w-]+$|\.(?:internal|local|svc)$/;

/** What Docker, Podman, minikube and others call the machine of a container. They connect to its loopback address. */
const CONTAINER_HOST = /^host\.[\w-]+\.internal$/;

export interface AllowedHosts {
  /** Accepted in addition to `localhost` and IP addresses. `*` accepts all names, and `*.NAME` all those below NAME. */
  readonly names: readonly string[];
  /** Whether each listener is meant for other machines too. */
  readonly isMainShared: boolean;
  readonly isExternalShared: boolean;
}

export interface HostRequest {
  readonly headers: HttpHeaders;
  readonly connection: { readonly isExternal?: boolean };
  readonly isHttp2Post: boolean;
  readonly isForMetrics: boolean;
}

/**
 * Protects an open server without TLS from DNS rebinding. A web page can make its own host name resolve to the server's
 * address, and the browser then treats the server as the page's origin. The request still names that host, so requests
 * are accepted only for names that a stranger cannot control.
 */
export class BrowserHosts {
  readonly #allowed: AllowedHosts;
  readonly #names: ReadonlySet<string>;
  /** What follows the `*` of each pattern. */
  readonly #suffixes: readonly string[];
  readonly #allowsOrigin: (origin: string) => boolean;
  /** The last authority with a known name, which saves parsing it for every request. */
  #lastKnown: string | undefined;

  /** @param allowsOrigin whether pages of an origin may call the server anyway */
  constructor(allowed: AllowedHosts, allowsOrigin: (origin: string) => boolean) {
    this.#allowed = allowed;
    this.#names = new Set(allowed.names.map(normalized));
    this.#suffixes = [...this.#names].flatMap((name) => (name[0] === "*" ? [name.slice(1)] : []));
    this.#allowsOrigin = allowsOrigin;
  }

  /** The error for a request that names an unknown host; undefined for every other request. */
  refusalOf(request: HostRequest): ProglogError | undefined {
    const { headers } = request;
    const { isMainShared, isExternalShared } = this.#allowed;
    const isShared = request.connection.isExternal ? isExternalShared : isMainShared;
    if (headers.origin !== undefined) {
      if (this.#allowsOrigin(headers.origin)) return undefined;
    } else {
      // This is gRPC or another server. A browser has no HTTP/2 without TLS, and its POST through a proxy has an origin.
      if (request.isHttp2Post) return undefined;
      if (isShared && request.isForMetrics) return undefined;
    }
    const authority = fieldText(headers, ":authority") ?? headers.host;
    // A browser always names the host.
    if (authority === undefined || authority === this.#lastKnown) return undefined;
    const name = normalized(URL.parse(`http://${authority}`)?.hostname ?? authority);
    if (this.#isKnown(name)) {
      this.#lastKnown = authority;
      return undefined;
    }
    // Whoever controls such a name is in the local network, and can reach a shared listener anyway.
    if (isShared && PRIVATE_NAME.test(name)) return undefined;
    const host = shortened(name, SHOWN_CHARACTERS_MAX);
    return new ProglogError(
      "ACCESS_DENIED",
      `Cannot serve a request for host ${JSON.stringify(host)}: while access control is off, the server accepts only the names that it knows. If you control this host name, for example because it belongs to your proxy, add it to --allowed-hosts`,
      { metadata: { caller: "a web page", host } },
    );
  }

  #isKnown(name: string): boolean {
    if (name === "localhost" || name.endsWith(".localhost") || IP_ADDRESS.test(name)) return true;
    if (CONTAINER_HOST.test(name) || this.#names.has(name)) return true;
    return this.#suffixes.some((suffix) => name.endsWith(suffix));
  }
}

function normalized(name: string): string {
  return name.toLowerCase().replace(/\.$/, "");
}
