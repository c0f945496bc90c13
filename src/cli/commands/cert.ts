import { chmod, mkdir, readFile, writeFile } from "node:fs/promises";
import { isIP } from "node:net";
import { join } from "node:path";
import type { Extension, JsonName } from "@peculiar/x509";
import { UsageError } from "../../base/command-errors.ts";
import { ifThere } from "../../base/errors.ts";
import { duration } from "../../base/setting-types.ts";
import { splitList } from "../../base/text.ts";
import { DAY_MS, HOUR_MS } from "../../base/units.ts";
import { Certificate } from "../../platform/certificate.ts";
import { type Command, flag } from "../command.ts";

/** `@peculiar/x509` needs `reflect-metadata` to be loaded first, also within the executable. */
async function loadLibrary() {
  await import("reflect-metadata");
  return await import("@peculiar/x509");
}

const KEYS = { name: "ECDSA", namedCurve: "P-256" } as const;
const SIGNING = { name: "ECDSA", hash: "SHA-256" } as const;
/** Certificates are valid from so long ago, since the clocks of machines differ. */
const EARLIER_MS = HOUR_MS;

export interface KeyPair {
  readonly cert: string;
  readonly key: string;
}

interface Validity {
  readonly notBefore: Date;
  readonly notAfter: Date;
}

export function validFor(nowMs: number, durationMs: number): Validity {
  return { notBefore: new Date(nowMs - EARLIER_MS), notAfter: new Date(nowMs + durationMs) };
}

/** A self-signed CA. */
export async function makeAuthority(name: string, validity: Validity): Promise<KeyPair> {
  const { BasicConstraintsExtension, KeyUsageFlags, KeyUsagesExtension } = await loadLibrary();
  return await make(name, validity, undefined, [
    new BasicConstraintsExtension(true, 0, true),
    new KeyUsagesExtension(KeyUsageFlags.keyCertSign | KeyUsageFlags.cRLSign, true),
  ]);
}

/**
 * A certificate that the CA signs: with `hosts` for a server, which is a client of other servers too; without, for a
 * client.
 */
export async function makeCertificate(
  name: string,
  hosts: readonly string[],
  authority: KeyPair,
  validity: Validity,
): Promise<KeyPair> {
  const x509 = await loadLibrary();
  const { clientAuth, serverAuth } = x509.ExtendedKeyUsage;
  const isServer = hosts.length > 0;
  const names = hosts.map((value) => ({ type: isIP(value) === 0 ? "dns" : "ip", value }) as const);
  return await make(name, validity, authority, [
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
    new x509.ExtendedKeyUsageExtension(isServer ? [serverAuth, clientAuth] : [clientAuth]),
    ...(isServer ? [new x509.SubjectAlternativeNameExtension(names)] : []),
  ]);
}

/**
 * @param name of letters, digits and `._@:/-`: other characters have a meaning in distinguished names
 * @param authority undefined: self-signed
 */
async function make(
  name: string,
  validity: Validity,
  authority: KeyPair | undefined,
  extensions: Extension[],
): Promise<KeyPair> {
  const x509 = await loadLibrary();
  const { PemConverter, SubjectKeyIdentifierExtension } = x509;
  const { subtle } = crypto;
  const { privateKey, publicKey } = await subtle.generateKey(KEYS, true, ["sign", "verify"]);
  const subject = [{ CN: [name] }];
  let [issuer, signingKey]: [JsonName | string, typeof privateKey] = [subject, privateKey];
  // RFC 5280 requires them, and so does Python.
  const keyIds: Extension[] = [await SubjectKeyIdentifierExtension.create(publicKey)];
  if (authority !== undefined) {
    const ca = new x509.X509Certificate(authority.cert);
    issuer = ca.subject;
    const keyId = ca.getExtension(SubjectKeyIdentifierExtension)?.keyId;
    if (keyId !== undefined) keyIds.push(new x509.AuthorityKeyIdentifierExtension(keyId));
    const key = PemConverter.decodeFirst(authority.key);
    signingKey = await subtle.importKey("pkcs8", key, KEYS, false, ["sign"]);
  }
  const certificate = await x509.X509CertificateGenerator.create({
    ...validity,
    subject,
    issuer,
    publicKey,
    signingKey,
    extensions: [...extensions, ...keyIds],
    signingAlgorithm: SIGNING,
  });
  const key = PemConverter.encode(await subtle.exportKey("pkcs8", privateKey), "PRIVATE KEY");
  return { cert: `${certificate.toString("pem")}\n`, key: `${key}\n` };
}

const LIFETIME = duration({ min: DAY_MS, max: 3_650 * DAY_MS });
const LIFETIME_MS = 365 * DAY_MS;
const DIR = "certs";
const HOSTS = "localhost,127.0.0.1,::1";
const AUTHORITY = "ca";
const SERVER = "server";
const KEY_MODE = 0o600;

/** Names are also names of files. */
const NAME = /^[A-Za-z0-9][A-Za-z0-9._@-]{0,62}$/;

export const certCommand: Command = {
  words: ["cert"],
  summary: "Create a CA and TLS certificates for development.",
  examples: {
    "proglog cert --client billing":
      "Create ca.pem, server.pem and billing.pem in ./certs, each with its private key.",
    "proglog cert /etc/proglog/certs --host db1.example.com,10.0.0.7 --expires 90d":
      "Create a 90-day server certificate for a host name and an IP address.",
  },
  arguments: [{ name: "DIR", help: `Output directory. Default: \`${DIR}\`.`, isOptional: true }],
  flags: [
    flag("--host NAME,...", "Host names and IP addresses that clients use to reach the server.", {
      fallback: HOSTS,
      isRepeatable: true,
    }),
    flag("--client NAME,...", "Also create a client certificate with this name.", {
      isRepeatable: true,
    }),
    flag("--expires DURATION", "How long the certificates are valid.", { fallback: "365d" }),
  ],
  details: [
    "To require client certificates, run `proglog serve --tls-cert certs/server.pem --tls-key certs/server.key --tls-client-ca certs/ca.pem`. To connect, run `proglog whoami --tls-ca certs/ca.pem --client-cert certs/billing.pem --client-key certs/billing.key`.",
    "An existing CA and existing certificates are kept. To regenerate one, move its file aside and run the command again.",
    "Anyone who has `ca.key` can issue a certificate for any name. In production, use your organization's CA or a tool such as step-ca or cert-manager.",
  ],
  async run(input, context) {
    const dir = input.optionalArgument("DIR") ?? DIR;
    const clients = input.values("client").flatMap(splitList);
    const bad = clients.find((name) => !NAME.test(name) || name === AUTHORITY || name === SERVER);
    if (bad !== undefined) {
      throw new UsageError(
        `Cannot read --client: "${bad}" is not a valid client name. Use A-Z a-z 0-9 . _ @ -, and not "ca" or "server"`,
      );
    }
    const given = input.values("host").flatMap(splitList);
    const hosts = given.length === 0 ? splitList(HOSTS) : given;
    const validity = validFor(Date.now(), input.read("expires", LIFETIME) ?? LIFETIME_MS);
    await mkdir(dir, { recursive: true });
    /** The certificate and key in the directory; made when they are not there. */
    const ensure = async (name: string, create: () => Promise<KeyPair>): Promise<KeyPair> => {
      const [certFile, keyFile] = [join(dir, `${name}.pem`), join(dir, `${name}.key`)];
      const cert = await ifThere(readFile(certFile, "utf8"));
      const key = await ifThere(readFile(keyFile, "utf8"));
      if (cert !== undefined && key !== undefined) {
        context.say(`Kept ${certFile}`);
        return { cert, key };
      }
      const made = await create();
      await writeFile(keyFile, made.key, { mode: KEY_MODE });
      await chmod(keyFile, KEY_MODE);
      await writeFile(certFile, made.cert);
      context.say(`Created ${certFile} and ${keyFile}`);
      return made;
    };
    // TLS libraries find a CA by its name, so an old and a new one can share a file only if their names differ.
    const caName = `proglog development CA ${crypto.randomUUID().slice(0, 8)}`;
    const ca = await ensure(AUTHORITY, () => makeAuthority(caName, validity));
    const issue = (file: string, name: string, names: readonly string[]) =>
      ensure(file, async () => {
        const made = await makeCertificate(name, names, ca, validity);
        const { endMs } = new Certificate(ca.cert);
        // A certificate that is added on the day of its CA loses nothing worth a warning.
        if (validity.notAfter.getTime() - endMs >= DAY_MS) {
          context.say(
            `Warning: ${join(dir, `${file}.pem`)} outlives its CA, and will be rejected after ${new Date(endMs).toISOString()}. See Replace a CA, in docs/operations/one-server.md.`,
          );
        }
        return made;
      });
    await issue(SERVER, hosts[0] ?? SERVER, hosts);
    for (const name of clients) await issue(name, name, []);
  },
};
