import { createHash } from "node:crypto";
import { type ByteReader, type ByteWriter, NewerFormatError } from "../base/bytes.ts";
import {
  bytesOf,
  type Codec,
  type CommandFormat,
  type CommandFormats,
  type Decoded,
  INTEGER,
  kindOfTag,
  listOf,
  type OfKind,
  optional,
  struct,
  TEXT,
} from "../base/codec.ts";
import type { Random } from "../base/environment.ts";
import { DAY_MS } from "../base/units.ts";
import { crc32 } from "../platform/crc32.ts";
import { GRANTS, type Grant, joinGrants, withDelete, withoutGrants } from "./grants.ts";

/** Prefix of every access token, by which people and secret scanners recognise one. */
export const SECRET_PREFIX = "proglog_";

const RANDOM_BYTES = 32;
const CRC_BYTES = 4;
const SECRET_LENGTH = SECRET_PREFIX.length + ((RANDOM_BYTES + CRC_BYTES) * 4) / 3;

/**
 * A new token, and the hash that is stored of it: 32 random bytes, and a checksum that tells a truncated token from an
 * unknown one.
 */
export function newSecret(random: Random) {
  const bytes = Buffer.alloc(RANDOM_BYTES + CRC_BYTES);
  bytes.set(random.bytes(RANDOM_BYTES));
  bytes.writeUInt32LE(crc32(bytes.subarray(0, RANDOM_BYTES)), RANDOM_BYTES);
  return { secret: SECRET_PREFIX + bytes.toString("base64url"), hash: hashOf(bytes) };
}

/** Hash of a token's secret; undefined when `text` is not whole, or none. */
export function readSecret(text: string): Uint8Array | undefined {
  if (text.length !== SECRET_LENGTH || !text.startsWith(SECRET_PREFIX)) return undefined;
  const bytes = Buffer.from(text.slice(SECRET_PREFIX.length), "base64url");
  const isWhole =
    bytes.length === RANDOM_BYTES + CRC_BYTES &&
    bytes.readUInt32LE(RANDOM_BYTES) === crc32(bytes.subarray(0, RANDOM_BYTES));
  return isWhole ? hashOf(bytes) : undefined;
}

/** A plain hash is enough for 256 random bits: nobody can try them all. */
function hashOf(bytes: Uint8Array): Uint8Array {
  return createHash("sha256").update(bytes.subarray(0, RANDOM_BYTES)).digest();
}

/** Limits of one caller. 0: only those that all callers share. */
const LIMITS = struct({
  callsPerSecond: INTEGER,
  recordsPerSecond: INTEGER,
  bytesPerSecond: INTEGER,
  /** Open at once. */
  streams: INTEGER,
});
export type CallerLimits = Decoded<typeof LIMITS>;

export const NO_LIMITS: CallerLimits = {
  callsPerSecond: 0,
  recordsPerSecond: 0,
  bytesPerSecond: 0,
  streams: 0,
};

export const HASH_BYTES = 32;
const HASH = bytesOf(HASH_BYTES);

/** The SHA-256 of a token. The token itself is not stored: nobody can read it in a data directory. */
const SECRET = struct({
  hash: HASH,
  createTimeUs: INTEGER,
  /** 0: never. */
  expireTimeUs: INTEGER,
});
type TokenSecret = Decoded<typeof SECRET>;

const TOKEN = struct({
  name: TEXT,
  grants: GRANTS,
  limits: LIMITS,
  /** The newest last. Replaced ones stay as long as they are accepted. */
  secrets: listOf(SECRET),
});
export type Token = Decoded<typeof TOKEN>;

/** Grants for a name that a certificate, a JWT or a policy gives to callers. */
const NAMED = struct({ name: TEXT, grants: GRANTS, limits: LIMITS });
export type NamedGrants = Decoded<typeof NAMED>;

/** The administrator's token of a server, which stands in its data directory. */
const ADMINISTRATOR = struct({ nodeId: TEXT, hash: HASH });

/** The Ed25519 public key with which a server signs tickets. */
const TICKET_KEY = struct({ nodeId: TEXT, key: bytesOf(32) });

/** Most tokens, and most names with grants. */
export const HOLDER_COUNT_MAX = 10_000;
export const GRANTS_PER_HOLDER_MAX = 100;
/** Most secrets of one token that are accepted at the same time. */
const SECRETS_MAX = 4;
/** Expired tokens stay in lists for this time, which helps to explain refused calls. */
const FORGOTTEN_US = DAY_MS * 1_000;

interface GrantFields {
  readonly name: string;
  readonly grants: readonly Grant[];
  /** Undefined: unchanged. */
  readonly limits?: CallerLimits | undefined;
}
export const GRANT: Codec<GrantFields> = struct({
  name: TEXT,
  grants: GRANTS,
  limits: optional(LIMITS),
});

/** Changes of access, which the catalogue's command `access` has: `[kind u8]`, and the fields in this order. */
const COMMANDS = {
  /** `expireTimeUs` 0: never. */
  createToken: [
    1,
    struct({ name: TEXT, grants: GRANTS, limits: LIMITS, hash: HASH, expireTimeUs: INTEGER }),
  ],
  /** Gives a token a new secret and keeps its grants. The old secret is accepted until `oldExpireTimeUs`. */
  replaceToken: [
    2,
    struct({ name: TEXT, hash: HASH, expireTimeUs: INTEGER, oldExpireTimeUs: INTEGER }),
  ],
  revokeToken: [3, struct({ name: TEXT })],
  /** Adds to what a name may do. */
  grant: [4, GRANT],
  /** Without grants: removes all grants of the name, with its limits. */
  revoke: [5, struct({ name: TEXT, grants: GRANTS })],
  administrator: [6, ADMINISTRATOR],
  ticketKey: [7, TICKET_KEY],
} as const satisfies CommandFormats;
export type AccessCommand = OfKind<typeof COMMANDS>;
type CommandOf<K extends keyof typeof COMMANDS> = OfKind<typeof COMMANDS, K>;

export const ACCESS_COMMAND: Codec<AccessCommand> = {
  write: (writer, command) => {
    const [tag, fields]: CommandFormat = COMMANDS[command.kind];
    fields.write(writer.u8(tag), command);
  },
  read: (reader) => {
    const kind = kindOfTag(COMMANDS, reader.u8(), "An access control command");
    return { kind, ...COMMANDS[kind][1].read(reader) } as AccessCommand;
  },
};

export type AccessOutcome =
  | { readonly kind: "token"; readonly token: Token }
  | { readonly kind: "named"; readonly named: NamedGrants }
  | { readonly kind: "accessChanged" }
  | AccessRefusal;

interface AccessRefusal {
  readonly kind: "refused";
  readonly reason: "TOKEN_EXISTS" | "TOKEN_NOT_FOUND" | "GRANT_NOT_FOUND" | "ACCESS_LIMIT";
  readonly metadata: Readonly<Record<string, string>>;
}

/** The flags of an encoded state. */
const IS_GUARDED = 1;
const HAS_DELETE = 2;

const TOKENS = listOf(TOKEN);
const NAMES = listOf(NAMED);
const ADMINISTRATORS = listOf(ADMINISTRATOR);
const TICKET_KEYS = listOf(TICKET_KEY);

/** Tokens and grants of the cluster: a part of the replicated state of `_cluster`, and as deterministic. */
export class AccessState {
  #tokens = new Map<string, Token>();
  #named = new Map<string, NamedGrants>();
  #administrators = new Map<string, Uint8Array>();
  #ticketKeys = new Map<string, Uint8Array>();
  /** Made on first use; undefined after a change. */
  #byHash: Map<string, { readonly token: Token; readonly secret: TokenSecret }> | undefined;
  /** Whether access control is enforced: from the first token or grant on, also after the last token has expired. */
  isGuarded = false;
  /** Whether `delete` is an action of its own. Until then, `produce` includes it. */
  hasDelete = false;
  /** Another one after each change. */
  version = 0;

  /** In name order. */
  tokens(): readonly Token[] {
    return inNameOrder(this.#tokens);
  }

  token(name: string): Token | undefined {
    return this.#tokens.get(name);
  }

  /** The token that a secret belongs to, whether that has expired or not. */
  tokenOf(hash: Uint8Array): { readonly token: Token; readonly secret: TokenSecret } | undefined {
    this.#byHash ??= new Map(
      [...this.#tokens.values()].flatMap((token) =>
        token.secrets.map((secret) => [keyOf(secret.hash), { token, secret }]),
      ),
    );
    return this.#byHash.get(keyOf(hash));
  }

  /** In name order. */
  named(): readonly NamedGrants[] {
    return inNameOrder(this.#named);
  }

  grantsOf(name: string): NamedGrants | undefined {
    return this.#named.get(name);
  }

  /** Hashes of the administrator's tokens, by the servers that have them. */
  administrators(): ReadonlyMap<string, Uint8Array> {
    return this.#administrators;
  }

  /** The public keys that verify tickets, by the servers that sign with them. */
  ticketKeys(): ReadonlyMap<string, Uint8Array> {
    return this.#ticketKeys;
  }

  /** @param earliestUs the time by which expired tokens are forgotten, if `clockUs` may be ahead */
  apply(command: AccessCommand, clockUs: number, earliestUs = clockUs): AccessOutcome {
    const outcome = this.#carryOut(command, clockUs, earliestUs);
    if (outcome.kind === "refused") return outcome;
    for (const name of this.#forgotten(earliestUs)) this.#tokens.delete(name);
    this.#changed();
    return outcome;
  }

  /** Makes `delete` an action of its own. No stored grant changes its meaning. */
  separateDelete(): void {
    if (this.hasDelete) return;
    this.hasDelete = true;
    for (const [name, token] of this.#tokens)
      this.#tokens.set(name, { ...token, grants: token.grants.map(withDelete) });
    for (const [name, named] of this.#named)
      this.#named.set(name, { ...named, grants: named.grants.map(withDelete) });
    this.#changed();
  }

  /** A server that is no member any more has no administrator, and its tickets end. */
  forgetServer(nodeId: string): void {
    const hadKey = this.#ticketKeys.delete(nodeId);
    if (this.#administrators.delete(nodeId) || hadKey) this.#changed();
  }

  #changed(): void {
    this.version += 1;
    this.#byHash = undefined;
  }

  #carryOut(command: AccessCommand, clockUs: number, earliestUs: number): AccessOutcome {
    const { kind } = command;
    switch (kind) {
      case "createToken":
        return this.#createToken(command, clockUs, earliestUs);
      case "replaceToken":
        return this.#replaceToken(command, clockUs);
      case "revokeToken":
        if (this.#tokens.delete(command.name)) return { kind: "accessChanged" };
        return refuse("TOKEN_NOT_FOUND", { token: command.name });
      case "grant":
        return this.#grant(command);
      case "revoke":
        return this.#revoke(command);
      case "ticketKey":
        this.#ticketKeys.set(command.nodeId, Uint8Array.from(command.key));
        return { kind: "accessChanged" };
      case "administrator":
        this.#administrators.set(command.nodeId, command.hash);
        return { kind: "accessChanged" };
    }
  }

  #createToken(
    command: CommandOf<"createToken">,
    clockUs: number,
    earliestUs: number,
  ): AccessOutcome {
    const { name, grants, limits, hash, expireTimeUs } = command;
    const known = this.#tokens.get(name);
    if (known !== undefined && !isOver(known, clockUs)) {
      return refuse("TOKEN_EXISTS", { token: name });
    }
    if (known === undefined && this.#tokens.size >= HOLDER_COUNT_MAX) {
      if (this.#forgotten(earliestUs).length === 0) return full("tokens");
    }
    const joined = joinGrants(grants);
    if (joined.length > GRANTS_PER_HOLDER_MAX) return tooManyGrants();
    const secrets = [{ hash, createTimeUs: clockUs, expireTimeUs }];
    return this.#setToken({ name, grants: joined, limits, secrets });
  }

  #replaceToken(command: CommandOf<"replaceToken">, clockUs: number): AccessOutcome {
    const { name, hash, expireTimeUs, oldExpireTimeUs } = command;
    const token = this.#tokens.get(name);
    if (token === undefined) return refuse("TOKEN_NOT_FOUND", { token: name });
    const sooner = (endUs: number) => Math.min(endUs || oldExpireTimeUs, oldExpireTimeUs);
    const old = token.secrets
      .map((secret) => ({ ...secret, expireTimeUs: sooner(secret.expireTimeUs) }))
      .filter((secret) => !isPast(secret.expireTimeUs, clockUs));
    const secret = { hash, createTimeUs: clockUs, expireTimeUs };
    return this.#setToken({ ...token, secrets: [...old.slice(1 - SECRETS_MAX), secret] });
  }

  #setToken(token: Token): AccessOutcome {
    this.isGuarded = true;
    this.#tokens.set(token.name, token);
    return { kind: "token", token };
  }

  #grant({ name, grants, limits }: CommandOf<"grant">): AccessOutcome {
    const known = this.#named.get(name);
    if (known === undefined && this.#named.size >= HOLDER_COUNT_MAX) return full("names");
    const joined = joinGrants([...(known?.grants ?? []), ...grants]);
    if (joined.length > GRANTS_PER_HOLDER_MAX) return tooManyGrants();
    const named = { name, grants: joined, limits: limits ?? known?.limits ?? NO_LIMITS };
    this.isGuarded = true;
    this.#named.set(name, named);
    return { kind: "named", named };
  }

  #revoke({ name, grants }: CommandOf<"revoke">): AccessOutcome {
    const known = this.#named.get(name);
    if (known === undefined) return refuse("GRANT_NOT_FOUND", { caller: name });
    const left = grants.length === 0 ? [] : withoutGrants(known.grants, grants);
    const isLeft = ({ actions }: Grant, at: number) => actions === left[at]?.actions;
    if (grants.length > 0 && known.grants.every(isLeft)) {
      return refuse("GRANT_NOT_FOUND", { caller: name });
    }
    const named = { ...known, grants: left };
    if (left.length === 0) this.#named.delete(name);
    else this.#named.set(name, named);
    return { kind: "named", named };
  }

  /** Names of tokens that expired long ago. */
  #forgotten(clockUs: number): string[] {
    const names: string[] = [];
    for (const token of this.#tokens.values()) {
      if (isOver(token, clockUs - FORGOTTEN_US)) names.push(token.name);
    }
    return names;
  }

  /** `[flags u8]`, then `[count varint]` and the tokens, the same of names with grants, and of administrators. */
  write(writer: ByteWriter): void {
    writer.u8((this.isGuarded ? IS_GUARDED : 0) | (this.hasDelete ? HAS_DELETE : 0));
    TOKENS.write(writer, this.tokens());
    NAMES.write(writer, this.named());
    const administrators = [...this.#administrators].map(([nodeId, hash]) => ({ nodeId, hash }));
    ADMINISTRATORS.write(
      writer,
      administrators.sort((left, right) => (left.nodeId < right.nodeId ? -1 : 1)),
    );
  }

  /** @throws MalformedBytesError */
  static read(reader: ByteReader): AccessState {
    const state = new AccessState();
    const flags = reader.u8();
    if (flags > (IS_GUARDED | HAS_DELETE))
      throw new NewerFormatError(`The tokens and grants have the unknown flags ${flags}`);
    state.isGuarded = (flags & IS_GUARDED) !== 0;
    state.hasDelete = (flags & HAS_DELETE) !== 0;
    for (const token of TOKENS.read(reader)) state.#tokens.set(token.name, token);
    for (const named of NAMES.read(reader)) state.#named.set(named.name, named);
    for (const { nodeId, hash } of ADMINISTRATORS.read(reader)) {
      state.#administrators.set(nodeId, hash);
    }
    return state;
  }

  /** `[count varint]` and the keys for tickets. They are not a part of {@link write}, because backups omit them. */
  writeTicketKeys(writer: ByteWriter): void {
    const keys = [...this.#ticketKeys].map(([nodeId, key]) => ({ nodeId, key }));
    TICKET_KEYS.write(
      writer,
      keys.sort((left, right) => (left.nodeId < right.nodeId ? -1 : 1)),
    );
  }

  /** @throws MalformedBytesError */
  readTicketKeys(reader: ByteReader): void {
    for (const { nodeId, key } of TICKET_KEYS.read(reader)) {
      this.#ticketKeys.set(nodeId, Uint8Array.from(key));
    }
  }

  /** Takes over the state of `other`, which must not be used afterwards. */
  become(other: AccessState): void {
    this.isGuarded = other.isGuarded;
    this.hasDelete = other.hasDelete;
    this.#tokens = other.#tokens;
    this.#named = other.#named;
    this.#administrators = other.#administrators;
    this.#ticketKeys = other.#ticketKeys;
    this.#changed();
  }
}

/** True when no secret of the token is accepted any more. */
function isOver({ secrets }: Token, clockUs: number): boolean {
  return secrets.every(({ expireTimeUs }) => isPast(expireTimeUs, clockUs));
}

/** @param expireTimeUs 0: never */
export function isPast(expireTimeUs: number, clockUs: number): boolean {
  return expireTimeUs !== 0 && expireTimeUs <= clockUs;
}

function keyOf(hash: Uint8Array): string {
  return Buffer.from(hash).toString("latin1");
}

function refuse(
  reason: AccessRefusal["reason"],
  metadata: AccessRefusal["metadata"],
): AccessRefusal {
  return { kind: "refused", reason, metadata };
}

function full(of: string): AccessRefusal {
  return refuse("ACCESS_LIMIT", { limit: of, countMax: `${HOLDER_COUNT_MAX}` });
}

function tooManyGrants(): AccessRefusal {
  return refuse("ACCESS_LIMIT", { limit: "grants", countMax: `${GRANTS_PER_HOLDER_MAX}` });
}

function inNameOrder<T>(table: ReadonlyMap<string, T>): T[] {
  return [...table].sort(([left], [right]) => (left < right ? -1 : 1)).map(([, value]) => value);
}
