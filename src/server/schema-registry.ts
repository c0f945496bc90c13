import { ProglogError } from "../base/errors.ts";
import { MIB } from "../base/units.ts";
import { whenNamesResolve } from "../platform/lookup.ts";
import { readSettingsFile } from "../platform/settings-files.ts";
import type { Schema } from "../schemas/framing.ts";

/* The limits of one schema together with its references. */
const BYTES_MAX = MIB;
const REFERENCES_MAX = 100;
const TIMEOUT_MS = 10_000;

export interface RegistryOptions {
  readonly url: string;
  /** Has `USER:PASSWORD` or a bearer token. It is read for each schema, so it can be replaced. Empty if there is none. */
  readonly authFile: string;
}

interface Registered {
  readonly schema: string;
  readonly schemaType?: string | null;
  readonly references?: readonly { readonly subject: string; readonly version: number }[] | null;
}

/** Its message may be shown to callers: it has neither the registry's address nor its response. */
class RegistryFailure extends Error {}

/**
 * Reads a schema from a registry with Confluent's API. All requests go to `url`, and redirects are not followed.
 * @throws SCHEMA_NOT_FOUND, SCHEMA_REGISTRY_FAILED
 */
export async function fetchSchema(
  registry: RegistryOptions,
  id: number,
  canceled?: AbortSignal,
): Promise<Schema> {
  const timeout = AbortSignal.timeout(TIMEOUT_MS);
  try {
    const headers = await headersOf(registry);
    const signal = canceled === undefined ? timeout : AbortSignal.any([timeout, canceled]);
    return await new SchemaDownload(registry.url, id, {
      headers,
      signal,
      redirect: "manual",
    }).run();
  } catch (cause) {
    canceled?.throwIfAborted();
    if (cause instanceof ProglogError) throw cause;
    const why = timeout.aborted ? "it did not respond in time" : problemOf(cause);
    throw new ProglogError(
      "SCHEMA_REGISTRY_FAILED",
      `Cannot read schema ${id} from the schema registry: ${why}`,
      { cause },
    );
  }
}

function problemOf(thrown: unknown): string {
  if (thrown instanceof RegistryFailure) return thrown.message;
  const { code, cause } = thrown as { code?: string; cause?: { code?: string } };
  return `the connection failed (${cause?.code ?? code ?? "unknown cause"})`;
}

async function headersOf({ authFile }: RegistryOptions): Promise<Record<string, string>> {
  const accept = "application/vnd.schemaregistry.v1+json, application/json";
  if (authFile === "") return { accept };
  const secret = (await readSettingsFile(authFile).then(String, () => "")).trim();
  if (/^.+:.*$/.test(secret))
    return { accept, authorization: `Basic ${Buffer.from(secret).toString("base64")}` };
  if (/^[!-~]+$/.test(secret)) return { accept, authorization: `Bearer ${secret}` };
  throw new RegistryFailure(
    "--schema-registry-auth-file must be a readable file with USER:PASSWORD or a token",
  );
}

class SchemaDownload {
  readonly #url: string;
  readonly #id: number;
  readonly #init: RequestInit;
  readonly #paths = new Set<string>();
  /** Several subjects can have the same text, whose types must be defined only once. */
  readonly #references = new Set<string>();
  #bytes = 0;

  constructor(url: string, id: number, init: RequestInit) {
    this.#url = url.replace(/\/+$/, "");
    this.#id = id;
    this.#init = init;
  }

  async run(): Promise<Schema> {
    await whenNamesResolve(new URL(this.#url));
    const found = await this.#get(`schemas/ids/${this.#id}`, `schema ${this.#id}`);
    const type = found.schemaType ?? "AVRO";
    // JSON can be read without its schema.
    if (type !== "JSON") await this.#addReferences(found);
    return { type, text: found.schema, references: [...this.#references] };
  }

  async #addReferences({ references }: Registered): Promise<void> {
    for (const { subject, version } of references ?? []) {
      // Old records can need a version that has been deleted since.
      const path = `subjects/${encodeURIComponent(subject)}/versions/${version}?deleted=true`;
      if (this.#paths.has(path)) continue;
      if (this.#paths.add(path).size > REFERENCES_MAX)
        throw new RegistryFailure(`it has more than ${REFERENCES_MAX} references`);
      const found = await this.#get(path, `a reference of schema ${this.#id}`);
      await this.#addReferences(found);
      this.#references.add(found.schema);
    }
  }

  async #get(path: string, what: string): Promise<Registered> {
    const { body, status } = await fetch(`${this.#url}/${path}`, this.#init);
    const chunks: Uint8Array[] = [];
    for await (const chunk of body ?? []) {
      this.#bytes += chunk.length;
      if (this.#bytes > BYTES_MAX) throw new RegistryFailure("it is larger than 1 MiB");
      chunks.push(chunk);
    }
    const found = parseObject(Buffer.concat(chunks).toString());
    // A 404 without one of the registry's own codes means that the address is wrong.
    if (status === 404 && /^404\d\d$/.test(`${found["error_code"]}`))
      throw new ProglogError("SCHEMA_NOT_FOUND", `The schema registry does not have ${what}`);
    if (status === 200 && isRegistered(found)) return found;
    const flag =
      status === 401 || status === 403 ? "--schema-registry-auth-file" : "--schema-registry";
    throw new RegistryFailure(
      `it responded with HTTP ${status} and no valid schema; check ${flag}`,
    );
  }
}

function parseObject(text: string): Record<string, unknown> {
  try {
    return { ...JSON.parse(text) };
  } catch {
    return {};
  }
}

function isRegistered(found: object): found is Registered {
  const { schema, schemaType, references } = found as Partial<Record<keyof Registered, unknown>>;
  const list = references ?? [];
  if (typeof schema !== "string" || typeof (schemaType ?? "") !== "string" || !Array.isArray(list))
    return false;
  // The subjects "." and ".." would change the path of the request.
  return list.every(
    (one) =>
      typeof one?.subject === "string" &&
      !/^\.{0,2}$/.test(one.subject) &&
      Number.isInteger(one.version),
  );
}
