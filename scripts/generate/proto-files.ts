import { globSync, readFileSync } from "node:fs";
import { posix } from "node:path";

const TEMPLATE_DIR = "clients/buf";
const ERROR_DETAILS = "google/rpc/error_details.proto";

/** A module with the files that `proglog proto` writes, by their paths in its directory. */
export function protoFilesModule(): string {
  const protos = globSync("proto/**/*.proto")
    .map((file) => file.replaceAll("\\", "/"))
    .filter((file) => !file.startsWith("proto/proglog/internal/"));
  const sources: (readonly [path: string, source: string])[] = [
    ...globSync("*.yaml", { cwd: TEMPLATE_DIR }).map(
      (name) => [name, posix.join(TEMPLATE_DIR, name)] as const,
    ),
    ...protos.map((file) => [file, file] as const),
    // No proto imports it, but a client needs it to read the reason of an error.
    [`proto/${ERROR_DETAILS}`, `node_modules/google-proto-files/${ERROR_DETAILS}`],
  ];
  const files = Object.fromEntries(
    sources
      .sort(([one], [other]) => (one < other ? -1 : 1))
      .map(([path, source]) => [path, readFileSync(source, "utf8")]),
  );
  return `// Made from proto and ${TEMPLATE_DIR} by "npm run generate -- code".
export const FILES: Readonly<Record<string, string>> = ${JSON.stringify(files, undefined, 2)};
`;
}
