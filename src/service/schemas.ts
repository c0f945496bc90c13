import { ProglogError } from "../base/errors.ts";
import type { Schema } from "../schemas/framing.ts";
import { topicResource } from "./access/rules.ts";
import { ANYWHERE, operation, type TopicRequest } from "./operation.ts";

/** This bounds their memory. They use no budget, so that a slow registry cannot delay other requests. */
const DOWNLOADS_MAX = 4;

/** Reads from the registry that the server's settings name. @throws SCHEMA_NOT_FOUND, SCHEMA_REGISTRY_FAILED */
export type SchemaSource = (id: number) => Promise<Schema>;

/** The caller chooses only a number. The result is undefined if the server has no registry. */
export function getSchemaOperation(source: SchemaSource | undefined) {
  let downloadCount = 0;
  return operation(
    { ...ANYWHERE, resourceOf: topicResource },
    async (_node, { id }: TopicRequest & { readonly id: number }) => {
      if (source === undefined) return undefined;
      if (downloadCount >= DOWNLOADS_MAX)
        throw new ProglogError(
          "RATE_LIMITED",
          `Cannot read schema ${id}: the server is already waiting for ${DOWNLOADS_MAX} schemas; try again`,
        );
      downloadCount += 1;
      try {
        return await source(id);
      } finally {
        downloadCount -= 1;
      }
    },
  );
}
