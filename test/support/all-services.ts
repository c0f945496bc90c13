import { readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";
import type { DescService } from "@bufbuild/protobuf";

const GENERATED = resolve("src/gen");
const require = createRequire(import.meta.url);

/** Every service that there is code for: a new one is in the tests without a word about it. */
export const SERVICES: readonly DescService[] = readdirSync(GENERATED, { recursive: true })
  .map(String)
  .filter((name) => name.endsWith("_pb.ts"))
  .toSorted()
  .flatMap((name) => Object.values<unknown>(require(join(GENERATED, name))).filter(isService));

function isService(value: unknown): value is DescService {
  return typeof value === "object" && value !== null && "kind" in value && value.kind === "service";
}
