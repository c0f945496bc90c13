import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { createSecureContext, type SecureContextOptions } from "node:tls";
import { messageOf } from "../base/errors.ts";
import { encodingOf } from "../base/text.ts";
import type { TlsMaterial } from "../http/port.ts";
import { isCommonKey, loadCertificateLibrary } from "../platform/certificate.ts";
import { describeUnreadable } from "../platform/platform-errors.ts";
import { IS_DENO } from "../platform/runtime.ts";
import { readSettingsFile } from "../platform/settings-files.ts";
import { READ_ONCE, type ReadSetting } from "./last-usable.ts";
import { SettingError } from "./load-settings.ts";
import type { Settings } from "./settings.ts";

/** A file and the flag that names it, for messages. */
export interface NamedFile {
  readonly path: string;
  readonly flag: string;
}

export interface TlsFiles extends TlsMaterial {
  /** The CAs of `--tls-client-ca`, and those of `--cluster-ca`, as PEM. */
  readonly authorityFiles?: readonly (readonly string[])[];
}

const DER_SEQUENCE = 0x30;
/** `-----BEGIN ` in base64. */
const PEM_IN_BASE64 = /^\s*LS0tLS1CRUdJTi/;

/**
 * Reads certificate, key and client CA; undefined when TLS is off.
 *
 * @throws {SettingError} when one cannot be read, or they do not fit together
 */
export async function readTlsFiles(
  settings: Settings,
  read: ReadSetting = READ_ONCE,
): Promise<TlsFiles | undefined> {
  if (settings["tls-cert"] === "") return undefined;
  await loadCertificateLibrary();
  const { cert, key } = await read("tls-cert", () => readServerKeyPair(settings));
  const authorityFiles = [
    await readAuthorities(settings, "tls-client-ca", read),
    await readAuthorities(settings, "cluster-ca", read),
  ];
  const found = authorityFiles.flat();
  const clientCa = found.length === 0 ? undefined : found.join("");
  const isClientOptional =
    settings["tls-client-auth"] === "request" || settings["tls-client-ca"] === "";
  return {
    cert,
    key,
    ...(clientCa === undefined ? {} : { clientCa, isClientOptional, authorityFiles }),
  };
}

async function readServerKeyPair(settings: Settings) {
  const certFile = { path: settings["tls-cert"], flag: "--tls-cert" };
  const keyFile = { path: settings["tls-key"], flag: "--tls-key" };
  const pair = await readKeyPair(certFile, keyFile);
  checkUsable(pair, `${certFile.path} and ${keyFile.path}`);
  return pair;
}

/** The certificates of a CA as PEM; none when the setting is not set. @throws {SettingError} */
export async function readAuthorities(
  settings: Settings,
  name: "tls-client-ca" | "cluster-ca",
  read: ReadSetting,
): Promise<readonly string[]> {
  const path = settings[name];
  if (path === "") return [];
  return await read(name, async () => {
    const found = (await readCertificates({ path, flag: `--${name}` })).map(String);
    checkUsable({ ca: found.join("") }, path);
    return found;
  });
}

function checkUsable(options: SecureContextOptions, files: string): void {
  try {
    createSecureContext(options);
  } catch (cause) {
    throw new SettingError(`Cannot use ${files} for TLS: ${messageOf(cause)}`, { cause });
  }
}

/**
 * A certificate, with those of its issuers after it, and its key; PEM.
 *
 * @throws {SettingError} when one cannot be used, or the key is another certificate's
 */
export async function readKeyPair(
  certFile: NamedFile,
  keyFile: NamedFile,
): Promise<{ readonly cert: string; readonly key: string }> {
  const certificates = await readCertificates(certFile);
  const key = await readPrivateKey(keyFile);
  const place = certificates.findIndex((certificate) => certificate.checkPrivateKey(key));
  if (place > 0) {
    throw unusable(
      certFile,
      `the key belongs to certificate ${place + 1} in the file; put that certificate first, followed by its issuers in order`,
    );
  }
  if (place < 0)
    throw unusable(keyFile, `the key does not match the certificate in ${certFile.path}`);
  return {
    cert: certificates.join(""),
    key: key.export({ type: "pkcs8", format: "pem" }).toString(),
  };
}

/**
 * All certificates of a file, which print themselves as PEM.
 * @throws {SettingError} when one of them cannot be used: TLS libraries silently stop there
 */
export async function readCertificates(file: NamedFile): Promise<X509Certificate[]> {
  const blocks = await readBlocks(file);
  const found = blocks.filter(({ label }) => label.endsWith("CERTIFICATE"));
  if (found.length === 0) throw unusable(file, `it contains no certificate${listed(blocks)}`);
  return found.map(({ pem, line }, at) => {
    try {
      return new X509Certificate(pem);
    } catch (cause) {
      throw unusable(file, `certificate ${at + 1}, at line ${line}, is corrupt`, cause);
    }
  });
}

async function readPrivateKey(file: NamedFile): Promise<KeyObject> {
  const blocks = await readBlocks(file);
  const found = blocks.find(({ label }) => label.endsWith("PRIVATE KEY"));
  if (found === undefined) throw unusable(file, `it contains no private key${listed(blocks)}`);
  if (found.label.startsWith("ENCRYPTED") || /^Proc-Type:.*ENCRYPTED/m.test(found.pem)) {
    throw unusable(
      file,
      `the key is encrypted; save it without a passphrase (openssl pkey -in ${file.path} -out plain.key)`,
    );
  }
  const why = `the ${found.label} at line ${found.line} is corrupt or of an unsupported type`;
  let key: KeyObject;
  try {
    key = createPrivateKey(found.pem);
  } catch (cause) {
    throw unusable(file, why, cause);
  }
  // Deno reads other keys, but then fails every handshake.
  if (IS_DENO && !isCommonKey(key)) throw unusable(file, why);
  return key;
}

async function readBlocks(file: NamedFile) {
  let bytes: Buffer;
  try {
    bytes = await readSettingsFile(file.path);
  } catch (cause) {
    const why = describeUnreadable(file.path, cause);
    throw new SettingError(`Cannot read ${file.path} for ${file.flag}: ${why}`, {
      cause,
    });
  }
  if (bytes.length === 0) throw unusable(file, "it is empty");
  if (bytes[0] === DER_SEQUENCE) {
    throw unusable(
      file,
      "expected PEM, got a binary format (DER or PKCS #12); convert it with openssl",
    );
  }
  // What stands between the blocks may be in any encoding: names of authorities often are.
  const text = new TextDecoder(encodingOf(bytes)).decode(bytes).replaceAll(/\r\n?/g, "\n");
  if (PEM_IN_BASE64.test(text)) {
    throw unusable(
      file,
      "it is a base64-encoded PEM file, as stored in a Kubernetes Secret; decode it with base64 -d",
    );
  }
  return splitBlocks(text, file);
}

/** The blocks of a PEM file, such as `CERTIFICATE` and `EC PRIVATE KEY`, and the lines where they begin, from 1. */
function splitBlocks(text: string, file: NamedFile) {
  const blocks: { label: string; line: number; pem: string }[] = [];
  const pattern = /-----BEGIN ([^-\r\n]+)-----(?:(?!-----)[\s\S])*(-----END \1-----)?/g;
  for (const { 0: all, 1: label = "", 2: end, index } of text.matchAll(pattern)) {
    const line = text.slice(0, index).split("\n").length;
    if (end === undefined) throw unusable(file, `the ${label} at line ${line} has no END line`);
    blocks.push({ label, line, pem: toLines(all) });
  }
  return blocks;
}

/**
 * Restores the lines of PEM that went through a variable, a web page or YAML: indented, with `\n` for line ends, or all
 * in one line.
 */
function toLines(block: string): string {
  const text = block.replaceAll(/\\r|\\n/g, "\n").replaceAll(/^[ \t]+|[ \t]+$/gm, "");
  const [, begin, body = "", end] = /^(-----[^-]+-----)([^-:]*)(-----[^-]+-----)$/.exec(text) ?? [];
  // Encrypted keys have fields before their base64: they are refused as they are.
  if (begin === undefined) return `${text}\n`;
  const lines = body.replaceAll(/\s/g, "").match(/.{1,64}/g) ?? [];
  return [begin, ...lines, end, ""].join("\n");
}

function listed(blocks: readonly { readonly label: string }[]): string {
  return blocks.length === 0 ? "" : ` (found ${blocks.map(({ label }) => label).join(" and ")})`;
}

function unusable({ path, flag }: NamedFile, why: string, cause?: unknown): SettingError {
  return new SettingError(`Cannot use ${path} for ${flag}: ${why}`, { cause });
}
