import { madeByNewer, ProglogError } from "../base/errors.ts";
import type { FileSystem } from "../platform/file-system.ts";
import { readJson, writeJson } from "./atomic-file.ts";
import { NODE_FILE_NAME } from "./layout.ts";

/** Version of everything in a data directory; a program reads only the ones that it knows. */
export const FORMAT_VERSION = 1;

/** Which node a data directory belongs to. */
export interface NodeIdentity {
  /** Made once, never given to another node. */
  readonly nodeId: string;
  /** Of the cluster that it belongs to; empty until it does. */
  readonly clusterId: string;
  /** Made with the directory, in hex: tells this node from another one with its id. */
  readonly folderNonce: string;
  /** Microseconds since 1970 when the directory was made. */
  readonly createTimeUs: number;
}

/**
 * Reads `node.json`.
 *
 * @returns undefined when there is none: the directory is new, or not a data directory
 * @throws DATA_DIR_INVALID when it is not what {@link writeNodeFile} writes, or of another
 *   version; DISK_FAILED
 */
export async function readNodeFile(fs: FileSystem): Promise<NodeIdentity | undefined> {
  const fields = await readJson(fs, NODE_FILE_NAME);
  if (fields === undefined) return undefined;
  if (fields === "invalid") throw invalid("it is not a JSON object");
  const { nodeId, clusterId, folderNonce, formatVersion, createTimeUs } = fields;
  if (typeof formatVersion === "number" && formatVersion > FORMAT_VERSION) {
    throw madeByNewer(`"${NODE_FILE_NAME}"`, { metadata: { file: NODE_FILE_NAME } });
  }
  if (formatVersion !== FORMAT_VERSION) {
    throw invalid(
      `its formatVersion is ${JSON.stringify(formatVersion)}, expected ${FORMAT_VERSION}`,
    );
  }
  if (typeof nodeId !== "string" || nodeId === "")
    throw invalid("nodeId is not a non-empty string");
  if (typeof clusterId !== "string") throw invalid("clusterId is not a string");
  if (typeof folderNonce !== "string") throw invalid("folderNonce is not a string");
  if (typeof createTimeUs !== "number" || !Number.isSafeInteger(createTimeUs)) {
    throw invalid("createTimeUs is not an integer");
  }
  return { nodeId, clusterId, folderNonce, createTimeUs };
}

/** Writes `node.json`; durable on return. @throws DISK_FULL, DISK_FAILED */
export async function writeNodeFile(fs: FileSystem, identity: NodeIdentity): Promise<void> {
  const { nodeId, clusterId, folderNonce, createTimeUs } = identity;
  const content = { nodeId, clusterId, folderNonce, formatVersion: FORMAT_VERSION, createTimeUs };
  await writeJson(fs, NODE_FILE_NAME, content);
}

function invalid(state: string): ProglogError {
  return new ProglogError(
    "DATA_DIR_INVALID",
    `Cannot read "${NODE_FILE_NAME}": ${state}. Check that this is a data directory of this version of proglog`,
    { metadata: { file: NODE_FILE_NAME } },
  );
}
