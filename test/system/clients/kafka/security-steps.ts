/** The steps that every client runs on a server with TLS and access control. */
import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { SignJWT } from "jose";
import {
  makeDirectory,
  removeDirectory,
  runCommand,
  ServerProcess,
} from "../../../support/child-process/server.ts";
import type { Security } from "./driver.ts";
import { plainRecord, type Session, type Step } from "./step.ts";

/** A server that accepts an access token, a JWT and a client certificate. Each may produce and consume. */
export interface SecureServer {
  readonly address: string;
  readonly ca: string;
  readonly token: string;
  readonly jwt: string;
  readonly certificate: string;
  readonly key: string;
  /** Runs a command of the CLI as the administrator. @returns its output */
  command(...words: string[]): Promise<string>;
}

export const SECURITY_STEPS: readonly Step<SecureServer>[] = [
  {
    name: "PLAIN with a token",
    run: (session, server) =>
      produceAndConsume(session, server, { mechanism: "PLAIN", token: server.token }),
  },
  {
    name: "OAUTHBEARER with a JWT",
    needs: "OAUTHBEARER",
    run: (session, server) =>
      produceAndConsume(session, server, { mechanism: "OAUTHBEARER", token: server.jwt }),
  },
  {
    name: "client certificate",
    run: (session, server) =>
      produceAndConsume(session, server, { certificate: server.certificate, key: server.key }),
  },
  { name: "wrong token", run: failWithWrongToken },
];

async function produceAndConsume(
  session: Session,
  server: SecureServer,
  credentials: Omit<Security, "ca">,
): Promise<void> {
  const { name } = session;
  const security = { ca: server.ca, ...credentials };
  await server.command("topic", "create", name);
  await session.perform({ operation: "produce", security, records: [plainRecord(name)] });
  const group = { group: name, protocol: "classic", count: 1 } as const;
  const { records } = await session.perform({ operation: "group", security, ...group });
  assert.deepEqual(
    records?.map(({ value }) => value),
    [name],
  );
}

async function failWithWrongToken(session: Session, server: SecureServer): Promise<void> {
  const security = { ca: server.ca, mechanism: "PLAIN", token: "wrong" } as const;
  const records = [plainRecord("refused")];
  // kafka-python only logs a failed authentication while it bootstraps, and retries until it times out.
  const expected = /authenticat|^KafkaTimeoutError\("Unable to bootstrap/i;
  await session.expectError(
    { operation: "produce", topic: "default", security, records },
    expected,
  );
  assert.equal(await server.command("consume", "default"), "");
}

export async function withSecureServer(
  use: (server: SecureServer) => Promise<void>,
): Promise<void> {
  const dir = makeDirectory("kafka-security");
  const file = (name: string): string => join(dir, name);
  const { publicKey, privateKey } = generateKeyPairSync("ed25519");
  writeFileSync(file("jwt.pem"), publicKey.export({ type: "spki", format: "pem" }));
  const jwt = await new SignJWT({ proglog: [{ may: ["produce", "consume"], topic: "*" }] })
    .setProtectedHeader({ alg: "EdDSA" })
    .setSubject("mailer")
    .setAudience("proglog")
    .setExpirationTime("1h")
    .sign(privateKey);
  await outputOf("cert", dir, "--client", "billing");
  const flags = [
    ...["--tls-cert", file("server.pem"), "--tls-key", file("server.key")],
    ...["--tls-client-ca", file("ca.pem"), "--tls-client-auth", "request"],
    ...["--jwt-keys", file("jwt.pem")],
  ];
  const server = await ServerProcess.start(file("data"), { flags });
  try {
    const connection = [
      ...["--server", `https://${server.address}`, "--tls-ca", file("ca.pem")],
      ...["--token-file", file("data/admin-token")],
    ];
    const command = (...words: string[]) => outputOf(...words, ...connection);
    await command("access", "grant", "billing", "--may", "produce,consume", "--topic", "*");
    const token = await command(
      "token",
      "create",
      "shipping",
      "--may",
      "produce,consume",
      "--topic",
      "*",
    );
    await use({
      address: server.address,
      ca: file("ca.pem"),
      token: token.trim(),
      jwt,
      certificate: file("billing.pem"),
      key: file("billing.key"),
      command,
    });
  } finally {
    await server.kill();
    removeDirectory(dir);
  }
}

async function outputOf(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await runCommand(words);
  assert.equal(code, 0, `"proglog ${words.join(" ")}" failed: ${stderr}`);
  return stdout.toString();
}
