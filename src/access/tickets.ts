import {
  createHash,
  createHmac,
  createPrivateKey,
  createPublicKey,
  type KeyObject,
  sign,
  verify,
} from "node:crypto";
import { ByteReader, ByteWriter, bytesEqual } from "../base/bytes.ts";
import { bytesOf, type Decoded, INTEGER, listOf, optional, struct, TEXT } from "../base/codec.ts";
import { GRANTS } from "./grants.ts";

/*
 * A ticket is a signed statement that its creator was authenticated, for reads of one stream (ADR 52):
 *
 *     proglog-ticket-BASE64URL([format u8 = 1][start of the public key: 8 bytes][TICKET][Ed25519 signature])
 *
 * Each server signs with a key of its own, and the catalogue has the public keys. So every server can verify a ticket,
 * and nothing that is replicated or backed up can sign one.
 */

export const TICKET_PREFIX = "proglog-ticket-";

/** Proxies commonly accept a request line of 8 KiB, which must also hold the path. */
export const TICKET_CHARACTERS_MAX = 6_000;

const FORMAT = 1;
const KEY_ID_BYTES = 8;
const SIGNATURE_BYTES = 64;
const FINGERPRINT_BYTES = 16;

/** The DER encodings of Ed25519 keys, up to the 32 bytes of the key (RFC 8410). */
const PKCS8_HEAD = Buffer.from("302e020100300506032b657004220420", "hex");
const SPKI_HEAD = Buffer.from("302a300506032b6570032100", "hex");

const TICKET = struct({
  topic: TEXT,
  /** The name of the stream. */
  key: TEXT,
  expireTimeUs: INTEGER,
  /** The creator's `CallerKind`. */
  kind: TEXT,
  /** The creator's name, without the prefix of its issuer. */
  name: TEXT,
  /** Identifies the secret of an access token; see {@link fingerprintOf}. */
  fingerprint: optional(bytesOf(FINGERPRINT_BYTES)),
  /** What the creator's JWT says about this stream. Stored grants are looked up when the ticket is used. */
  jwt: optional(
    struct({
      issuer: optional(TEXT),
      signer: struct({ alg: TEXT, kid: optional(TEXT), thumbprint: TEXT }),
      groups: listOf(TEXT),
      grants: GRANTS,
      claims: listOf(struct({ path: TEXT, value: TEXT })),
      /** 1: the creator is an end user. */
      endUser: INTEGER,
    }),
  ),
});
export type Ticket = Decoded<typeof TICKET>;

/** Signs the tickets of one server. */
export class TicketSigner {
  readonly publicKey: Uint8Array;
  readonly #privateKey: KeyObject;

  /** @param secret known only to this server. The same secret gives the same key, so tickets survive a restart */
  constructor(secret: string) {
    const seed = createHmac("sha256", secret).update("proglog: the key for tickets").digest();
    const key = Buffer.concat([PKCS8_HEAD, seed]);
    this.#privateKey = createPrivateKey({ key, format: "der", type: "pkcs8" });
    const spki = createPublicKey(this.#privateKey).export({ format: "der", type: "spki" });
    this.publicKey = Uint8Array.from(spki.subarray(SPKI_HEAD.length));
  }

  sign(ticket: Ticket): string {
    const writer = new ByteWriter();
    TICKET.write(writer, ticket);
    const keyId = this.publicKey.subarray(0, KEY_ID_BYTES);
    const signed = Buffer.concat([Uint8Array.of(FORMAT), keyId, writer.finish()]);
    const signature = sign(null, signed, this.#privateKey);
    return TICKET_PREFIX + Buffer.concat([signed, signature]).toString("base64url");
  }
}

/** Verifies a ticket, and only then decodes it. It may have expired. */
export function readTicket(
  text: string,
  publicKeys: Iterable<Uint8Array>,
): Ticket | "invalid" | "unknown key" {
  if (text.length > TICKET_CHARACTERS_MAX) return "invalid";
  const bytes = Buffer.from(text.slice(TICKET_PREFIX.length), "base64url");
  const headBytes = 1 + KEY_ID_BYTES;
  if (bytes[0] !== FORMAT || bytes.length <= headBytes + SIGNATURE_BYTES) return "invalid";
  if (TICKET_PREFIX + bytes.toString("base64url") !== text) return "invalid";
  const keyId = bytes.subarray(1, headBytes);
  const found = [...publicKeys].find((key) => bytesEqual(key.subarray(0, KEY_ID_BYTES), keyId));
  if (found === undefined) return "unknown key";
  const der = Buffer.concat([SPKI_HEAD, found]);
  const key = createPublicKey({ key: der, format: "der", type: "spki" });
  const signed = bytes.subarray(0, -SIGNATURE_BYTES);
  if (!verify(null, signed, key, bytes.subarray(-SIGNATURE_BYTES))) return "invalid";
  return TICKET.read(new ByteReader(signed.subarray(headBytes)));
}

/** @param hash of a token's secret. The result reveals neither the secret nor that hash. */
export function fingerprintOf(hash: Uint8Array): Uint8Array {
  return createHash("sha256").update(hash).digest().subarray(0, FINGERPRINT_BYTES);
}
