import { CommandError, EXIT, UsageError } from "../../base/command-errors.ts";
import { ProglogError } from "../../base/errors.ts";
import { BASE_URL } from "../../base/setting-types.ts";
import type { Decoder } from "../../schemas/decoder.ts";
import { type Decoded, schemaIdOf } from "../../schemas/framing.ts";
import { RecentSchemas } from "../../schemas/recent-schemas.ts";
import { fetchSchema, type RegistryOptions } from "../../server/schema-registry.ts";
import { type CommandInput, flag } from "../command.ts";
import type { CommandContext } from "../context.ts";
import type { DecodedParts } from "../record-formats.ts";
import { plural } from "../results.ts";

export const DECODING_FLAGS = [
  flag(
    "--schema-registry URL",
    "Print Avro, Protobuf and JSON Schema data as JSON, with the schemas of this registry.",
  ),
  flag(
    "--schema-registry-auth-file FILE",
    "File with USER:PASSWORD or a bearer token for the registry.",
  ),
];

export const DECODING_HELP =
  "--schema-registry decodes the keys and values that begin with a schema ID, and prints others unchanged. The json format keeps the bytes, and adds decodedKey and decodedValue, or keyError and valueError. In other formats, data that cannot be decoded is printed in base64 after `[undecodable: CAUSE]`. In either case the command continues, and exits with code 1. If the registry fails, it stops with code 5.";

/** Undefined without `--schema-registry`. */
export function readDecoding(input: CommandInput, context: CommandContext): Decoding | undefined {
  const url = input.read("schema-registry", BASE_URL) ?? "";
  const authFile = input.value("schema-registry-auth-file") ?? "";
  if (url !== "")
    return new Decoding({ url, authFile }, input.value("format") ?? "text", context.interrupted);
  if (authFile === "") return undefined;
  throw new UsageError("Cannot use --schema-registry-auth-file without --schema-registry");
}

/** Decodes those parts of records that a format prints. */
export class Decoding {
  readonly #registry: RegistryOptions;
  readonly #signal: AbortSignal;
  readonly #prints: { readonly key: boolean; readonly value: boolean };
  readonly #decoders = new RecentSchemas<Promise<Decoder>>();
  #failedCount = 0;

  constructor(registry: RegistryOptions, format: string, signal: AbortSignal) {
    this.#registry = registry;
    this.#signal = signal;
    const pattern = format === "text" ? "%v" : format === "json" ? "%k%v" : format;
    const parts = new Set(pattern.match(/[%\\]./gs));
    this.#prints = { key: parts.has("%k"), value: parts.has("%v") };
  }

  /** @throws {CommandError} if the registry fails */
  async decode(record: {
    readonly key: Uint8Array;
    readonly value: Uint8Array;
  }): Promise<DecodedParts> {
    const key = this.#prints.key ? await this.#decode(record.key) : undefined;
    const value = this.#prints.value ? await this.#decode(record.value) : undefined;
    if ((key?.error ?? value?.error) !== undefined) this.#failedCount += 1;
    return { key, value };
  }

  /** @throws {CommandError} if any record could not be decoded */
  finish(): void {
    if (this.#failedCount > 0)
      throw new CommandError(
        `Cannot decode ${plural(this.#failedCount, "record")}; the output has the causes`,
      );
  }

  async #decode(bytes: Uint8Array): Promise<Decoded | undefined> {
    const id = schemaIdOf(bytes);
    return id === undefined
      ? undefined
      : (await this.#decoders.get(id, () => this.#load(id)))(bytes);
  }

  async #load(id: number): Promise<Decoder> {
    try {
      const schema = await fetchSchema(this.#registry, id, this.#signal);
      return (await import("../../schemas/decoder.ts")).decoderOf(id, schema);
    } catch (thrown) {
      if (!(thrown instanceof ProglogError)) throw thrown;
      const { message: error, reason } = thrown;
      if (reason === "SCHEMA_NOT_FOUND") return () => ({ error });
      throw new CommandError(error, { exitCode: EXIT.unavailable });
    }
  }
}
