import type { IncomingHttpHeaders } from "node:http";
import { bytesEqual } from "../base/bytes.ts";
import type { Clock } from "../base/environment.ts";
import { ProglogError } from "../base/errors.ts";
import type { CertificateVerdict } from "../platform/certificate-trust.ts";
import { type AccessState, isPast, NO_LIMITS, readSecret, SECRET_PREFIX } from "./access-state.ts";
import { ANONYMOUS, type Caller, isCallerName, type Policy, quoted } from "./caller.ts";
import { EVERYTHING, forPublic, type Grant, GrantSet } from "./grants.ts";
import type { JwtIdentity, JwtIssuers } from "./jwt.ts";
import { type Identity, limitsOf, namedCaller, partsForKey } from "./named-callers.ts";
import {
  fingerprintOf,
  readTicket,
  TICKET_PREFIX,
  type Ticket,
  type TicketSigner,
} from "./tickets.ts";

/** Most callers in each cache. A full cache is emptied. */
const CALLERS_MAX = 10_000;

/** The client's end of a connection. */
export interface ClientConnection {
  readonly remoteAddress?: string | undefined;
  readonly clientCertificate?: CertificateVerdict | undefined;
}

export interface Credentials {
  readonly headers: Pick<IncomingHttpHeaders, "authorization">;
  readonly connection: ClientConnection;
  /** From the query of a read of a stream. It takes the place of the other credentials. */
  readonly ticket?: string | undefined;
  /** A browser has presented its user's certificate for a web page that may not use it. Browsers do so for every page. */
  readonly isCertificateBorrowed?: boolean;
}

/** The tokens and grants of the cluster, as this server knows them. */
export interface ClusterAccess {
  readonly state: AccessState;
  /** The feature level in force. It may lag behind the cluster's, but is never ahead of it. */
  readonly featureLevel: number;
  /** False when this server has not confirmed its state recently, so that it may have missed a revocation. */
  readonly isCurrent: boolean;
  /** Soon after a start, it resolves when the state is current or after a time limit. Later it returns undefined. */
  awaitFirstLease?(): Promise<void> | undefined;
  /**
   * Resolves with true when the state has everything that was committed before the call, or with false after a time limit.
   * Returns undefined if the state cannot be behind.
   */
  catchUp?(): Promise<boolean> | undefined;
}

/** Authentication and authorization that this server's own settings add. */
export interface AccessRules {
  readonly jwt?: JwtIssuers | undefined;
  readonly policy?: Policy | undefined;
}

interface AccessControlOptions {
  readonly clock: Clock;
  /** Undefined as long as the server has not recovered. */
  readonly cluster: () => ClusterAccess | undefined;
  /** Hash of the administrator's token in this server's data directory. */
  readonly administrator: () => Uint8Array | undefined;
  /** Undefined until the data directory is open. */
  readonly ticketSigner?: () => TicketSigner | undefined;
  /** Whether access control is enforced even before the first token or grant exists. */
  readonly isClosed?: () => boolean;
  /** Whether the port refuses connections without a client certificate. */
  readonly requiresCertificate?: boolean;
}

const NOBODY = { kind: "anonymous", name: ANONYMOUS } as const;

/** The identity in a connection's client certificate. */
interface CertificateClaim {
  /** Key of the cached caller. */
  readonly key: string;
  readonly identity: Pick<Caller, "kind" | "name">;
  readonly problem?: string;
  readonly expireTimeUs?: number;
}

const NO_CERTIFICATE: CertificateClaim = { key: "", identity: NOBODY };

/** Authenticates callers. The {@link Caller} says what it may do. */
export class AccessControl {
  readonly #options: AccessControlOptions;
  /** Cached callers by their header `authorization`, as of {@link #version}. */
  readonly #byHeader = new Map<string, Caller>();
  /** Cached callers by the name in their certificate. A map of its own, since a client can send any header. */
  readonly #byCertificate = new Map<string, Caller>();
  readonly #byTicket = new Map<string, Caller>();
  /** For tickets: the JWT of a caller, or the hash of its token. */
  readonly #sources = new WeakMap<Caller, JwtIdentity | Uint8Array>();
  /** Verified JWTs, so that each signature is checked once. */
  readonly #jwts = new Map<string, JwtIdentity>();
  readonly #certificates = new WeakMap<ClientConnection, CertificateClaim>();
  #rules: AccessRules = {};
  #rulesVersion = 0;
  #version = 0;

  constructor(options: AccessControlOptions) {
    this.#options = options;
  }

  /** Replaces the rules, also for calls that are in progress. */
  setRules(rules: AccessRules): void {
    this.#rules = rules;
    this.#rulesVersion += 1;
    this.#jwts.clear();
  }

  /** Grows with each change that may affect what a caller may do. */
  get version(): number {
    return this.#rulesVersion + (this.#options.cluster()?.state.version ?? 0);
  }

  get ticketSigner(): TicketSigner | undefined {
    return this.#options.ticketSigner?.();
  }

  get isCurrent(): boolean {
    return this.#options.cluster()?.isCurrent !== false;
  }

  /** Whether access control is enforced. Until the first token or grant is made, every caller may do everything. */
  get isGuarded(): boolean {
    const { jwt, policy } = this.#rules;
    return (
      this.#options.isClosed?.() === true ||
      jwt !== undefined ||
      policy !== undefined ||
      this.#options.cluster()?.state.isGuarded === true
    );
  }

  /**
   * The authenticated caller of a request. It is a promise only if a JWT or a ticket has to be verified, if the credentials
   * may be newer than this server's state, or soon after a start.
   * @throws CREDENTIALS_INVALID, CREDENTIALS_EXPIRED, ACCESS_DENIED, ACCESS_UNKNOWN, STARTING; synchronously or by the promise
   */
  identify(credentials: Credentials): Caller | Promise<Caller> {
    try {
      const caller = this.identifyLocally(credentials);
      if (!(caller instanceof Promise)) return caller;
      return caller.catch((error: unknown) => this.#afterCatchingUp(credentials, error));
    } catch (error) {
      return this.#afterCatchingUp(credentials, error);
    }
  }

  /** Credentials that another server has just created must not be reported as revoked. */
  #afterCatchingUp(credentials: Credentials, error: unknown): Promise<Caller> {
    const catchingUp =
      error instanceof UnrecognizedError ? this.#options.cluster()?.catchUp?.() : undefined;
    if (catchingUp === undefined) throw error;
    return catchingUp.then((isCurrent) => {
      if (!isCurrent) throw unknownAccess();
      return this.identifyLocally(credentials);
    });
  }

  /** As {@link identify}, but it asks no other server. Use it for credentials that this server has accepted before. */
  identifyLocally(credentials: Credentials): Caller | Promise<Caller> {
    if (credentials.isCertificateBorrowed !== true) return this.#identifyBy(credentials);
    const { headers, ticket } = credentials;
    const caller = this.#identifyBy({ headers, ticket, connection: {} });
    if (this.#options.requiresCertificate !== true) return caller;
    return caller instanceof Promise ? caller.then(unlessAnonymous) : unlessAnonymous(caller);
  }

  #identifyBy(credentials: Credentials): Caller | Promise<Caller> {
    const cluster = this.#options.cluster();
    if (cluster === undefined) {
      throw new ProglogError("STARTING", "Cannot authenticate the caller: the server is starting");
    }
    const arriving = cluster.awaitFirstLease?.();
    if (arriving !== undefined) return arriving.then(() => this.#identifyBy(credentials));
    const version = this.#rulesVersion + cluster.state.version;
    if (this.#version !== version) {
      this.#byHeader.clear();
      this.#byCertificate.clear();
      this.#byTicket.clear();
      this.#version = version;
    }
    const { headers, connection, ticket } = credentials;
    if (ticket !== undefined) return this.#identifyTicket(ticket, cluster);
    const { authorization } = headers;
    const known =
      authorization === undefined
        ? this.#byCertificate.get(this.#claimOf(connection).key)
        : this.#byHeader.get(authorization);
    if (known !== undefined) return this.#stillGood(known, cluster);
    try {
      if (authorization !== undefined) return this.#identifyHeader(authorization, cluster);
    } catch (error) {
      return this.#unlessOpen(error, cluster);
    }
    const { key, identity, problem, expireTimeUs = 0 } = this.#claimOf(connection);
    if (problem !== undefined) return this.#unlessOpen(invalid(problem), cluster);
    const caller = { ...this.#named(identity, cluster), expireTimeUs };
    keep(this.#byCertificate, key, caller);
    return this.#stillGood(caller, cluster);
  }

  #identifyTicket(ticket: string, cluster: ClusterAccess): Caller | Promise<Caller> {
    const known = this.#byTicket.get(ticket);
    if (known !== undefined) return this.#stillGood(known, cluster);
    return this.#ofTicket(ticket, cluster).catch((error) => this.#unlessOpen(error, cluster));
  }

  #identifyHeader(authorization: string, cluster: ClusterAccess): Caller | Promise<Caller> {
    const token = bearerIn(authorization);
    // With an entry for each spelling, one caller could fill the cache with padded headers.
    const canonical = `Bearer ${token}`;
    const cached = this.#byHeader.get(canonical);
    if (cached !== undefined) return this.#stillGood(cached, cluster);
    const found = (caller: Caller): Caller => {
      keep(this.#byHeader, canonical, caller);
      return this.#stillGood(caller, cluster);
    };
    if (!isJwt(token)) return found(this.#ofSecret(token, cluster));
    const known = this.#jwts.get(token);
    if (known !== undefined) return found(this.#ofJwt(known, cluster));
    return this.#verify(token).then(
      (identity) => found(this.#ofJwt(identity, cluster)),
      (error: unknown) => this.#unlessOpen(error, cluster),
    );
  }

  /** Invalid credentials only matter while access control is enforced. */
  #unlessOpen(error: unknown, cluster: ClusterAccess): Caller {
    if (this.isGuarded) throw error;
    return this.#named(NOBODY, cluster);
  }

  #stillGood(caller: Caller, { isCurrent }: ClusterAccess): Caller {
    const { expireTimeUs } = caller;
    if (expireTimeUs !== 0 && isPast(expireTimeUs, this.#options.clock.wallUs())) {
      const what = `${caller.ticketFor ? "ticket" : SHOWN_KINDS[caller.kind]} of ${quoted(caller.name)}`;
      throw new ProglogError("CREDENTIALS_EXPIRED", `The ${what} has expired`);
    }
    if (isCurrent || !caller.isOfCluster || !this.isGuarded) return caller;
    throw unknownAccess();
  }

  #ofSecret(token: string, cluster: ClusterAccess): Caller {
    if (token.startsWith(TICKET_PREFIX)) {
      throw invalid("A ticket is not a bearer token: send it as ?ticket= in a read of its stream");
    }
    const hash = readSecret(token);
    if (hash === undefined) {
      const isOurs = token.startsWith(SECRET_PREFIX);
      throw invalid(
        isOurs
          ? "The access token is truncated or has been altered"
          : `The bearer token is not a valid access token: access tokens begin with "${SECRET_PREFIX}"`,
      );
    }
    const caller = this.#ofHash(hash, cluster);
    this.#sources.set(caller, hash);
    return caller;
  }

  #administrators({ state }: ClusterAccess): Uint8Array[] {
    const own = this.#options.administrator();
    return [...state.administrators().values(), ...(own ? [own] : [])];
  }

  #ofHash(hash: Uint8Array, cluster: ClusterAccess): Caller {
    const isAdministrator = this.#administrators(cluster).some((one) => bytesEqual(one, hash));
    // A copy, because each server's administrator token is a source of its own.
    if (isAdministrator) return { ...ADMINISTRATOR };
    const found = cluster.state.tokenOf(hash);
    if (found === undefined) {
      throw unrecognized(
        cluster,
        "The access token is not recognized: it was revoked or belongs to another cluster",
      );
    }
    const { name, grants, limits } = found.token;
    return {
      kind: "token",
      name,
      ...this.#permissions(grants, cluster),
      groups: [],
      limits: limitsOf(limits),
      expireTimeUs: found.secret.expireTimeUs,
      isOfCluster: true,
    };
  }

  async #verify(token: string): Promise<JwtIdentity> {
    const { jwt } = this.#rules;
    if (jwt === undefined) {
      throw invalid(
        "This server does not accept JWTs because --jwt-keys is not set, nor --jwt-issuers",
      );
    }
    const identity = await jwt.verify(token);
    // The keys may have been replaced meanwhile.
    if (jwt !== this.#rules.jwt) return await this.#verify(token);
    keep(this.#jwts, token, identity);
    return identity;
  }

  #ofJwt(identity: JwtIdentity, cluster: ClusterAccess): Caller {
    const endUsers = this.#rules.jwt?.endUsersOf(identity.issuer);
    const named = this.#named({ ...identity, kind: "jwt", endUsers }, cluster);
    const caller = { ...named, expireTimeUs: identity.expireTimeUs };
    this.#sources.set(caller, identity);
    return caller;
  }

  /** A caller that is known by its name, to which grants can be made. */
  #named(identity: Identity, cluster: ClusterAccess): Caller {
    const { grants, ...named } = namedCaller(identity, cluster.state, this.#rules.policy);
    const isPublic = named.isEndUser || (named.kind === "anonymous" && this.isGuarded);
    const permissions = this.#permissions(isPublic ? grants.map(forPublic) : grants, cluster);
    return { ...named, ...permissions, isPublic, expireTimeUs: 0 };
  }

  /** What a ticket of the caller for one stream says, apart from its expiry. */
  statementOf(caller: Caller, topic: string, key: string): Omit<Ticket, "expireTimeUs"> {
    const { kind, name } = caller;
    const common = { topic, key, kind, name, fingerprint: undefined, jwt: undefined };
    const source = this.#sources.get(caller);
    const state = this.#options.cluster()?.state;
    if (source === undefined || state === undefined) return common;
    if (source instanceof Uint8Array) return { ...common, fingerprint: fingerprintOf(source) };
    const { issuer, signer } = source;
    const jwt = {
      ...partsForKey({ ...source, kind }, state, topic, key),
      issuer,
      signer: { ...signer, kid: signer.kid },
      endUser: Number(caller.isEndUser === true),
    };
    return { ...common, name: source.name, jwt };
  }

  /** The creator of a ticket, with the grants that it has now. */
  async #ofTicket(text: string, cluster: ClusterAccess): Promise<Caller> {
    const { state } = cluster;
    const ticket = readTicket(text, state.ticketKeys().values());
    if (ticket === "invalid") throw invalid("The ticket is truncated or has been altered");
    if (ticket === "unknown key") {
      throw unrecognized(
        cluster,
        "The ticket is not recognized: no server of this cluster has its signing key",
      );
    }
    const { jwt: issuers } = this.#rules;
    const { jwt, key, topic } = ticket;
    const isTrusted = jwt === undefined || (await issuers?.trusts(jwt.issuer, jwt.signer)) === true;
    // The keys may have been replaced meanwhile.
    if (issuers !== this.#rules.jwt) return await this.#ofTicket(text, cluster);
    const creator = isTrusted ? this.#creatorOf(ticket, cluster) : undefined;
    if (creator === undefined) {
      throw unrecognized(
        cluster,
        "The ticket is no longer valid: the credentials that created it were revoked",
      );
    }
    const expireTimeUs = Math.min(ticket.expireTimeUs, creator.expireTimeUs || ticket.expireTimeUs);
    const caller = { ...creator, expireTimeUs, isOfCluster: true, ticketFor: { topic, key } };
    keep(this.#byTicket, text, caller);
    return this.#stillGood(caller, cluster);
  }

  #creatorOf({ fingerprint, jwt, kind, name }: Ticket, cluster: ClusterAccess): Caller | undefined {
    if (kind === "anonymous" || kind === "certificate") return this.#named({ kind, name }, cluster);
    if (jwt !== undefined) {
      const claims = Object.fromEntries(jwt.claims.map(({ path, value }) => [path, value]));
      const rules = this.#rules.jwt?.endUsersOf(jwt.issuer);
      const endUsers = rules && jwt.endUser ? ({ ...rules, callers: "all" } as const) : undefined;
      return this.#named({ ...jwt, kind: "jwt", name, claims, endUsers }, cluster);
    }
    const hashes =
      kind === "token"
        ? cluster.state.token(name)?.secrets.map(({ hash }) => hash)
        : this.#administrators(cluster);
    const hash = fingerprint && hashes?.find((one) => bytesEqual(fingerprintOf(one), fingerprint));
    return hash && this.#ofHash(hash, cluster);
  }

  /** Authenticated callers have the grants of anonymous callers too. */
  #permissions(grants: readonly Grant[], { state }: ClusterAccess) {
    if (!this.isGuarded) return { grants: ALL };
    const ofEveryone = state.grantsOf(ANONYMOUS)?.grants.map(forPublic) ?? [];
    return {
      grants: new GrantSet([...grants, ...ofEveryone]),
      deletesAsProducer: !state.hasDelete,
    };
  }

  #claimOf(connection: ClientConnection): CertificateClaim {
    if (connection.clientCertificate === undefined) return NO_CERTIFICATE;
    let claim = this.#certificates.get(connection);
    if (claim === undefined) {
      claim = readClaim(connection.clientCertificate);
      this.#certificates.set(connection, claim);
    }
    return claim;
  }
}

const ALL = new GrantSet(EVERYTHING);

function keep<T>(table: Map<string, T>, key: string, found: T): void {
  if (table.size >= CALLERS_MAX) table.clear();
  table.set(key, found);
}

const ADMINISTRATOR: Caller = {
  kind: "administrator",
  name: "administrator",
  grants: ALL,
  groups: [],
  limits: NO_LIMITS,
  expireTimeUs: 0,
  isOfCluster: false,
};

const SHOWN_KINDS = {
  anonymous: "call",
  token: "access token",
  jwt: "JWT",
  certificate: "certificate",
  administrator: "token",
} as const satisfies Record<Caller["kind"], string>;

function readClaim({ trusted, refusal }: CertificateVerdict): CertificateClaim {
  const refused = (problem: string) => ({ key: `! ${problem}`, identity: NOBODY, problem });
  if (trusted === undefined) return refused(`The client certificate was rejected: ${refusal}`);
  const { name } = trusted;
  if (name !== undefined && isCallerName(name)) {
    const expireTimeUs = trusted.hasExpiry ? trusted.expireMs * 1_000 : 0;
    const identity = { kind: "certificate", name } as const;
    return { key: `certificate ${expireTimeUs} ${name}`, identity, expireTimeUs };
  }
  return refused(
    "The client certificate has no usable name: expected a URI or a common name of 1 to 256 characters that does not imitate a subject with several common names",
  );
}

/** @throws CREDENTIALS_INVALID */
function bearerIn(authorization: string): string {
  const [, token] = /^bearer +(\S+) *$/i.exec(authorization) ?? [];
  if (token !== undefined) return token;
  throw invalid('Cannot read the "authorization" header: expected "Bearer TOKEN"');
}

function isJwt(token: string): boolean {
  return !token.startsWith(SECRET_PREFIX) && token.split(".", 4).length === 3;
}

/** Where certificates are required, even what anonymous callers may do is reserved for their holders. */
function unlessAnonymous(caller: Caller): Caller {
  if (caller.kind === "anonymous" && caller.ticketFor === undefined) throw borrowedCertificate();
  return caller;
}

export function borrowedCertificate(): ProglogError {
  return new ProglogError(
    "ACCESS_DENIED",
    "This web page may not use the browser's client certificate: send a token, or list the page's origin by name in --cors-origins",
    { metadata: { caller: "a web page" } },
  );
}

export function unknownAccess(): ProglogError {
  return new ProglogError(
    "ACCESS_UNKNOWN",
    "Cannot authenticate the caller: this server is behind or cannot reach a quorum of its cluster, so its copy of the tokens and grants may be out of date",
  );
}

/** The credentials are well formed, but this server's state does not have them. They may be newer than that state. */
class UnrecognizedError extends ProglogError {}

function unrecognized({ isCurrent }: ClusterAccess, message: string): ProglogError {
  return isCurrent ? new UnrecognizedError("CREDENTIALS_INVALID", message) : unknownAccess();
}

function invalid(message: string): ProglogError {
  return new ProglogError("CREDENTIALS_INVALID", message);
}
