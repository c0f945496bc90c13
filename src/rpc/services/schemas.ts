import { TopicService } from "../../gen/proglog/v1/topic_service_pb.ts";
import { getSchemaOperation, type SchemaSource } from "../../service/schemas.ts";
import { messages } from "../message-method.ts";
import type { Method } from "../method.ts";

/** `TopicService.GetSchema`. */
export function getSchemaMethod(source: SchemaSource | undefined): Method {
  return messages(
    TopicService.method.getSchema,
    getSchemaOperation(source),
    ({ topic, schemaId }) => ({ topic, id: schemaId }),
    (schema) => ({ schema: schema && { ...schema, references: [...schema.references] } }),
  );
}
