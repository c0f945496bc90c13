import { fetchRuntime } from "../../../scripts/build/compile.ts";

/** The oldest version of Node.js on which the server runs. */
export const OLDEST_NODE = "22.18.0";

/** Downloads that version once, and returns its executable. */
export function oldestNode(): string {
  return fetchRuntime(`node-${process.platform}-${process.arch}`, OLDEST_NODE, "bin/node");
}
