/** Reads X.509 certificates. Names and usages come from a library, because each runtime summarizes them differently. */
import { constants, createHash, type KeyObject, verify, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { isSubjectName, nameOfSubject, type SubjectAttribute } from "./certificate-subject.ts";
import { IS_DENO } from "./runtime.ts";

/** Extended key usages. */
export const SERVER_AUTH = "1.3.6.1.5.5.7.3.1";
export const CLIENT_AUTH = "1.3.6.1.5.5.7.3.2";
export const ANY_USAGE = "2.5.29.37.0";

const RSA_PSS = "1.2.840.113549.1.1.10";
const ECDSA_SHA256 = "1.2.840.10045.4.3.2";
const COMMON_NAME = "2.5.4.3";
const SEQUENCE = 0x30;
const UNCOMPRESSED_POINT = 4;
/** The tags of DNS names and URIs among the alternative names. */
const NAME_TAGS: ReadonlySet<number | undefined> = new Set([0x82, 0x86]);

async function importLibrary() {
  const { AsnArray, AsnConvert, AsnPropTypes, AsnType, AsnTypeTypes } = await import(
    "@peculiar/asn1-schema"
  );
  /** A sequence whose items stay encoded. */
  class EncodedItems extends AsnArray<ArrayBuffer> {}
  AsnType({ type: AsnTypeTypes.Sequence, itemType: AsnPropTypes.Any })(EncodedItems);
  class EncodedSet extends AsnArray<ArrayBuffer> {}
  AsnType({ type: AsnTypeTypes.Set, itemType: AsnPropTypes.Any })(EncodedSet);
  const asn = await import("@peculiar/asn1-x509");
  const p521 = IS_DENO ? (await import("@noble/curves/nist.js")).p521 : undefined;
  return { AsnConvert, EncodedItems, EncodedSet, asn, p521 };
}

let library: Awaited<ReturnType<typeof importLibrary>> | undefined;

/** Call it before you read {@link Certificate.fields}. A process without TLS never loads the library. */
export async function loadCertificateLibrary(): Promise<void> {
  library ??= await importLibrary();
}

function loadedLibrary() {
  if (library === undefined) throw new Error("The certificate library has not been loaded");
  return library;
}

/** Only for Deno, whose `node:crypto` refuses SHA-256 with such a key. */
function isSignedWithP521(message: Uint8Array, key: KeyObject, signature: Uint8Array): boolean {
  const { x = "", y = "" } = key.export({ format: "jwk" });
  const coordinates = [x, y].map((one) => Buffer.from(one, "base64url"));
  const point = Buffer.concat([Uint8Array.of(UNCOMPRESSED_POINT), ...coordinates]);
  const hash = createHash("sha256").update(message).digest();
  const options = { prehash: false, lowS: false, format: "der" } as const;
  return loadedLibrary().p521?.verify(signature, hash, point, options) === true;
}

/** The values stay encoded, because the library decodes some different ones to the same text. */
function readSubject(tbsCertificate: Uint8Array): SubjectAttribute[][] {
  const { AsnConvert, EncodedItems, EncodedSet, asn } = loadedLibrary();
  const items = [...AsnConvert.parse(tbsCertificate, EncodedItems)];
  // The signature algorithm, the issuer and the validity precede it.
  const subject = items.filter((item) => new Uint8Array(item)[0] === SEQUENCE)[3];
  if (subject === undefined) throw new Error("The certificate has no subject");
  return [...AsnConvert.parse(subject, EncodedItems)].map((set) =>
    [...AsnConvert.parse(set, EncodedSet)].map((attribute) => ({
      type: AsnConvert.parse(attribute, asn.AttributeTypeAndValue).type,
      value: new Uint8Array(AsnConvert.parse(attribute, EncodedItems)[1] ?? new ArrayBuffer(0)),
    })),
  );
}

function readFields(der: Uint8Array) {
  const { AsnConvert, EncodedItems, asn } = loadedLibrary();
  const { tbsCertificate, tbsCertificateRaw, signatureAlgorithm, signatureValue } =
    AsnConvert.parse(der, asn.Certificate);
  const extensions = [...(tbsCertificate.extensions ?? [])];
  const read = <T>(id: string, type: new () => T): T | undefined => {
    const found = extensions.find(({ extnID }) => extnID === id);
    return found && AsnConvert.parse(found.extnValue, type);
  };
  // The library cannot read some valid kinds of names, such as X.400 addresses.
  const names = [...(read(asn.id_ce_subjectAltName, EncodedItems) ?? [])]
    .filter((name) => NAME_TAGS.has(new Uint8Array(name)[0]))
    .map((name) => AsnConvert.parse(name, asn.GeneralName));
  const understood = [
    ...[asn.id_ce_subjectAltName, asn.id_ce_basicConstraints],
    ...[asn.id_ce_keyUsage, asn.id_ce_extKeyUsage],
  ];
  const commonNames = [...tbsCertificate.subject]
    .flatMap((attributes) => [...attributes])
    .filter(({ type }) => type === COMMON_NAME)
    .map(({ value }) => value.toString());
  const signed = new Uint8Array(tbsCertificateRaw ?? new ArrayBuffer(0));
  return {
    isVersion3: tbsCertificate.version === asn.Version.v3,
    commonNames,
    subjectName: commonNames.length > 1 ? nameOfSubject(readSubject(signed)) : undefined,
    uris: names.flatMap((name) => name.uniformResourceIdentifier ?? []),
    dnsNames: names.flatMap((name) => name.dNSName ?? []),
    keyUsages: read(asn.id_ce_keyUsage, asn.KeyUsage)?.toJSON(),
    extendedUsages: read(asn.id_ce_extKeyUsage, asn.ExtendedKeyUsage),
    basicConstraints: read(asn.id_ce_basicConstraints, asn.BasicConstraints),
    signatureAlgorithm: signatureAlgorithm.algorithm,
    signed,
    signature: new Uint8Array(signatureValue),
    /** It has restrictions that these fields do not express. */
    hasOtherConstraints: extensions.some(
      ({ extnID, critical }) =>
        extnID === asn.id_ce_nameConstraints || (critical && !understood.includes(extnID)),
    ),
  };
}

export class Certificate {
  readonly x509: X509Certificate;
  readonly fingerprint: string;
  /** The first and the last second of its validity, in milliseconds since 1970. */
  readonly startMs: number;
  readonly endMs: number;
  #fields: ReturnType<typeof readFields> | undefined;

  /** @param encoded PEM or DER */
  constructor(encoded: string | Uint8Array) {
    this.x509 = new X509Certificate(encoded);
    this.fingerprint = this.x509.fingerprint256;
    this.startMs = Date.parse(this.x509.validFrom);
    this.endMs = Date.parse(this.x509.validTo);
  }

  /** @throws if the certificate is malformed */
  get fields(): ReturnType<typeof readFields> {
    this.#fields ??= readFields(this.x509.raw);
    return this.#fields;
  }

  /**
   * The name of its holder: the first URI among the alternative names, or else the only common name, or else the subject
   * that has several. A URI or a common name that imitates such a subject names nobody.
   */
  get name(): string | undefined {
    const { uris, commonNames, subjectName } = this.fields;
    if (uris.length === 0 && subjectName !== undefined) return subjectName;
    const name = uris[0] ?? commonNames[0];
    return name !== undefined && isSubjectName(name) ? undefined : name;
  }

  /** The last second is part of the validity (RFC 5280, section 4.1.2.5). */
  get expireMs(): number {
    return this.endMs + 1_000;
  }

  /** The end of the year 9999 means that it never expires (RFC 5280, section 4.1.2.5). No timestamp can be later. */
  get hasExpiry(): boolean {
    return this.expireMs < Date.UTC(10_000, 0);
  }

  isValidAt(nowMs: number): boolean {
    return this.startMs <= nowMs && nowMs < this.expireMs;
  }

  /** A certificate without extended key usages allows all of them. */
  allows(usage: string): boolean {
    return this.fields.extendedUsages?.includes(usage) ?? true;
  }

  /** Undefined if this runtime does not support its algorithm. */
  get publicKey(): KeyObject | undefined {
    try {
      return this.x509.publicKey;
    } catch {
      return undefined;
    }
  }

  /** Whether it names itself as its issuer. Like a handshake, this does not check the signature of a root. */
  get isRoot(): boolean {
    const subject = this.#print("subject");
    if (subject !== undefined && subject === this.#print("issuer")) return true;
    return this.x509.checkIssued(this.x509);
  }

  /** One attribute in each line. Only the common names, if the runtime cannot print it. */
  get subject(): string {
    return this.#print("subject") ?? this.fields.commonNames.map((one) => `CN=${one}`).join("\n");
  }

  /** Undefined on Deno if the name has a BMPString or a TeletexString that is not also valid UTF-8. */
  #print(name: "subject" | "issuer"): string | undefined {
    try {
      // The runtimes return undefined for an empty name.
      return this.x509[name] ?? "";
    } catch {
      return undefined;
    }
  }

  isIssuedBy(issuer: Certificate): boolean {
    const key = this.x509.checkIssued(issuer.x509) ? issuer.publicKey : undefined;
    if (key === undefined) return false;
    if (!IS_DENO) return this.x509.verify(key);
    // Deno's method lacks two algorithms that its handshake accepts.
    const { signatureAlgorithm, signed, signature } = this.fields;
    const isPss = signatureAlgorithm === RSA_PSS;
    if (!isPss && key.asymmetricKeyDetails?.namedCurve !== "secp521r1")
      return this.x509.verify(key);
    if (signatureAlgorithm === ECDSA_SHA256) return isSignedWithP521(signed, key, signature);
    return [256, 384, 512].some((bits) => {
      const options = isPss && { padding: constants.RSA_PKCS1_PSS_PADDING, saltLength: bits / 8 };
      return verify(`sha${bits}`, signed, { key, ...options }, signature);
    });
  }

  equals(other: Certificate): boolean {
    return this.fingerprint === other.fingerprint;
  }

  /** Whether both have the same subject and key, as when one renews the other. */
  hasHolderOf(other: Certificate): boolean {
    const key = this.subject === other.subject ? other.publicKey : undefined;
    return key !== undefined && this.publicKey?.equals(key) === true;
  }

  /** Whether it includes a host name or an IP address. */
  isValidFor(host: string): boolean {
    // Certificates contain neither the final dot of a name nor the zone of an IPv6 address.
    const name = host.replace(isIP(host) === 0 ? /\.$/ : /%.*/, "");
    try {
      return this.#hasHostName(name) || this.x509.checkIP(name) !== undefined;
    } catch {
      // `checkIP` throws for anything but an IP address, and `checkHost` for a malformed name.
      return false;
    }
  }

  #hasHostName(name: string): boolean {
    if (!IS_DENO) return this.x509.checkHost(name) !== undefined;
    // Deno's `checkHost` knows no wildcards, and accepts the common name beside alternative names.
    const { dnsNames, commonNames } = this.fields;
    const exact = name.toLowerCase();
    const wildcard = isIP(name) === 0 ? exact.replace(/^[a-z\d-]+(?=\.[^.]+\.)/, "*") : exact;
    return (dnsNames.length > 0 ? dnsNames : commonNames).some((one) =>
      [exact, wildcard].includes(one.toLowerCase()),
    );
  }
}

/** RSA, Ed25519, P-256, P-384 or P-521. The runtimes have no other kind of key in common. */
export function isCommonKey({ asymmetricKeyType, asymmetricKeyDetails }: KeyObject): boolean {
  const kind = asymmetricKeyType === "ec" ? asymmetricKeyDetails?.namedCurve : asymmetricKeyType;
  return ["rsa", "ed25519", "prime256v1", "secp384r1", "secp521r1"].includes(kind ?? "");
}

export function certificatesIn(pem: string | Buffer): Certificate[] {
  const blocks = `${pem}`.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return blocks.map((block) => new Certificate(block));
}
