import { ProglogError, shortened } from "../base/errors.ts";
import { fieldText, type HttpHeaders } from "../http/stream.ts";

const SHOWN_CHARACTERS_MAX = 200;

/** An IPv4 or a bracketed IPv6 address, as `URL` normalizes them. */
const IP_ADDRESS = /^(?:\d+\.\d+\.\d+\.\d+|\[.*\])$/;

export interface AllowedHosts {
  /** Accepted in addition to `localhost` and IP addresses; `*` accepts all. */
  readonly names: readonly string[];
  /** Whether the requests of each listener are checked. */
  readonly checksMain: boolean;
  readonly checksExternal: boolean;
}

/**
 * Protects an open server on loopback from DNS rebinding. A web page can make its own host name resolve to 127.0.0.1,
 * and the browser then treats the server as the page's origin. The request still names that host, so requests of
 * browsers are accepted only for names that a stranger cannot control.
 */
export class BrowserHosts {
  readonly #allowed: AllowedHosts;
  readonly #names: ReadonlySet<string>;
  readonly #allowsOrigin: (origin: string) => boolean;

  /** @param allowsOrigin whether pages of an origin may call the server anyway */
  constructor(allowed: AllowedHosts, allowsOrigin: (origin: string) => boolean) {
    this.#allowed = allowed;
    this.#names = new Set(allowed.names.map(normalized));
    this.#allowsOrigin = allowsOrigin;
  }

  /** The error for a browser's request that names an unknown host; undefined for every other request. */
  refusalOf(headers: HttpHeaders, isExternal = false): ProglogError | undefined {
    const isChecked = isExternal ? this.#allowed.checksExternal : this.#allowed.checksMain;
    if (!isChecked || !isFromBrowser(headers)) return undefined;
    if (headers.origin !== undefined && this.#allowsOrigin(headers.origin)) return undefined;
    const authority = fieldText(headers, ":authority") ?? headers.host ?? "";
    const name = normalized(URL.parse(`http://${authority}`)?.hostname ?? authority);
    if (this.#isKnown(name)) return undefined;
    const host = shortened(name, SHOWN_CHARACTERS_MAX);
    return new ProglogError(
      "ACCESS_DENIED",
      `Cannot serve a browser request for host ${JSON.stringify(host)}: while access control is off, browsers may use only localhost or an IP address. If you control this host name, for example because it belongs to your proxy, add it to --allowed-hosts`,
      { metadata: { caller: "a web page", host } },
    );
  }

  #isKnown(name: string): boolean {
    if (name === "localhost" || name.endsWith(".localhost") || IP_ADDRESS.test(name)) return true;
    return this.#names.has(name) || this.#names.has("*");
  }
}

function normalized(name: string): string {
  return name.toLowerCase().replace(/\.$/, "");
}

function isFromBrowser(headers: HttpHeaders): boolean {
  if (headers.origin !== undefined) return true;
  if (headers["sec-fetch-site"] !== undefined || headers["sec-fetch-dest"] !== undefined)
    return true;
  // The `fetch` of Node.js sends this one field, with the value "cors".
  if ((headers["sec-fetch-mode"] ?? "cors") !== "cors") return true;
  const agent = headers["user-agent"] ?? "";
  // PowerShell begins its name as browsers do.
  return agent.startsWith("Mozilla/") && !agent.includes("PowerShell/");
}
