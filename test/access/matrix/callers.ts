import { generateKeyPairSync } from "node:crypto";
import { SignJWT } from "jose";
import { type Action, type NarrowAction, WIDE_ACTION_NAMES } from "../../../src/access/grants.ts";
import { DAY_MS } from "../../../src/base/units.ts";
import {
  type KeyPair,
  makeAuthority,
  makeCertificate,
  validFor,
} from "../../../src/cli/commands/cert.ts";

/** How a caller authenticates and where its grants are. A "policy" caller has a JWT and lines in a Casbin policy. */
export const KINDS = ["token", "jwt", "certificate", "policy"] as const;
export type Kind = (typeof KINDS)[number];

export interface Grant {
  readonly may: readonly Action[];
  readonly topic: string;
  readonly key?: string;
  readonly group?: string;
}

/** What a request presents. */
export interface Credential {
  readonly name: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly certificate?: KeyPair;
  /** It is added to the query. */
  readonly ticket?: string;
  /** Its connection is not shared with other credentials, as for one that has proved to be a server's. */
  readonly hasOwnConnection?: boolean;
}

export const TOPIC_ACTIONS: readonly Action[] = ["produce", "consume", "manage", "delete"];

/** The topics of the requests: `log.v1.Log` always uses `default`. */
const GUARDED = ["guarded*", "default"];

/** The grants of each caller, by its name. Every kind of credential exists for each of them. */
export const HOLDERS: ReadonlyMap<string, readonly Grant[]> = new Map([
  ["other-topic", [{ may: TOPIC_ACTIONS, topic: "other" }]],
  ["only-delete", GUARDED.map((topic) => ({ may: ["produce", "delete"], topic }))],
  ["all-but-delete", [{ may: WIDE_ACTION_NAMES.filter((one) => one !== "admin"), topic: "*" }]],
  ["expired", [{ may: ["admin"], topic: "*" }]],
  ...WIDE_ACTION_NAMES.flatMap((action): [string, readonly Grant[]][] => {
    const topics = TOPIC_ACTIONS.includes(action) ? GUARDED : ["*"];
    const others = WIDE_ACTION_NAMES.filter((other) => other !== action && other !== "admin");
    return [
      [`only-${action}`, topics.map((topic) => ({ may: [action], topic }))],
      [`all-but-${action}`, [{ may: others, topic: "*" }]],
    ];
  }),
]);

const NARROW_ACTIONS: readonly NarrowAction[] = ["read", "append", "work", "delete"];

function onTopics(topics: readonly string[], ...grants: readonly Omit<Grant, "topic">[]): Grant[] {
  return topics.flatMap((topic) => grants.map((grant) => ({ ...grant, topic })));
}

function onEverything(action: NarrowAction): Omit<Grant, "topic"> {
  return { may: [action], ...(action === "work" && { group: "*" }) };
}

/**
 * Callers with narrow actions, as tokens and as JWTs. The requests use the keys `key` and
 * `guarded-N`, and the group `workers`.
 */
export const NARROW_HOLDERS: ReadonlyMap<string, readonly Grant[]> = new Map([
  // It does not inherit `consume` on this topic from `anonymous`, as it does the other actions.
  [
    "narrow",
    [
      ...onTopics(["*"], ...NARROW_ACTIONS.map(onEverything)),
      { may: ["consume"], topic: "public" },
    ],
  ],
  ...NARROW_ACTIONS.flatMap((action): [string, readonly Grant[]][] => {
    const parts = (keys: readonly string[], groups: readonly string[]) =>
      (action === "work" ? groups.map((group) => ({ group })) : keys.map((key) => ({ key }))).map(
        (part) => ({ may: [action], ...part }),
      );
    // A caller that may delete also opens a producer, and a stream that expires needs both actions.
    const others = NARROW_ACTIONS.filter(
      (other) => other !== action && !(action === "append" && other === "delete"),
    ).map(onEverything);
    const beside = action === "delete" ? [onEverything("append")] : [];
    const elsewhere = onTopics(["other"], onEverything(action));
    return [
      [`whole-${action}`, onTopics(GUARDED, onEverything(action))],
      [`own-${action}`, onTopics(GUARDED, ...beside, ...parts(["key", "guarded-*"], ["workers"]))],
      [
        `foreign-${action}`,
        onTopics(GUARDED, ...beside, ...parts(["ke", "key/*"], ["worker", "workers-*"])),
      ],
      [`narrow-but-${action}`, [...onTopics(["*"], ...others), ...elsewhere]],
    ];
  }),
]);

export const CASBIN_MODEL = `[request_definition]
r = sub, obj, act
[policy_definition]
p = sub, obj, act
[policy_effect]
e = some(where (p.eft == allow))
[matchers]
m = r.sub == p.sub && keyMatch(r.obj, p.obj) && r.act == p.act
`;

export const CASBIN_POLICY = [...HOLDERS]
  .flatMap(([name, grants]) =>
    grants.flatMap(({ may, topic }) => may.map((one) => `p, policy-${name}, ${topic}, ${one}\n`)),
  )
  .join("");

/** Signs the JWTs and certificates of a test. */
export class Issuer {
  readonly authority: KeyPair;
  readonly #keys = generateKeyPairSync("ed25519");

  private constructor(authority: KeyPair) {
    this.authority = authority;
  }

  static async create(): Promise<Issuer> {
    return new Issuer(await makeAuthority("ca", validFor(Date.now(), DAY_MS)));
  }

  get publicKey(): string {
    return this.#keys.publicKey.export({ type: "spki", format: "pem" }).toString();
  }

  /** @param lifeMs negative: it has expired */
  jwt(name: string, grants: readonly Grant[], lifeMs = DAY_MS): Promise<string> {
    return new SignJWT({ sub: name, aud: "proglog", proglog: grants })
      .setProtectedHeader({ alg: "EdDSA" })
      .setExpirationTime(Math.ceil((Date.now() + lifeMs) / 1_000))
      .sign(this.#keys.privateKey);
  }

  /** @param lifeMs negative: it has expired */
  certificate(name: string, lifeMs = DAY_MS, hosts: readonly string[] = []): Promise<KeyPair> {
    const notAfter = new Date(Date.now() + lifeMs);
    const validity = { notBefore: new Date(Date.now() - 2 * DAY_MS), notAfter };
    return makeCertificate(name, hosts, this.authority, validity);
  }
}

export function bearer(name: string, secret: string): Credential {
  return { name, headers: { authorization: `Bearer ${secret}` } };
}
