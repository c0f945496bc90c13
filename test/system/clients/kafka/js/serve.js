/** The drivers' side of the protocol that ../driver.ts defines. */
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";

/**
 * Performs the requests on standard input until it ends.
 * @param operations a function for each operation, which returns the response
 */
export async function serve(operations) {
  for await (const line of createInterface({ input: process.stdin })) {
    const request = JSON.parse(line);
    const response = await operations[request.operation](request).catch((error) => ({
      error: describe(error),
    }));
    process.stdout.write(`${JSON.stringify(response)}\n`);
  }
}

export function describe(error) {
  const causes = [error.cause, ...(error.errors ?? [])].filter((cause) => cause instanceof Error);
  return [error.message, ...causes.map(describe)].join(", caused by ");
}

/** Returns the options of `node:tls`. */
export function tlsOptions({ ca, certificate, key }) {
  return {
    ca: readFileSync(ca),
    ...(certificate && { cert: readFileSync(certificate), key: readFileSync(key) }),
  };
}

/** Splits the records of a request into those that are sent together. */
export function batchesOf({ records, batching }) {
  const size = batching === "small" ? 50 : records.length;
  return Array.from({ length: Math.ceil(records.length / size) }, (_, at) =>
    records.slice(at * size, (at + 1) * size),
  );
}

export const toBytes = (text) => (text === null ? null : Buffer.from(text));
export const toText = (bytes) => bytes?.toString() ?? null;
