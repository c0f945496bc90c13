import { KafkaError } from "../../base/kafka-errors.ts";
import { type Api, api, SMALL_REQUEST_BYTES } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import type { ErrorCodes, ErrorFields } from "../errors.ts";
import { CREATE_ACLS, DELETE_ACLS, DESCRIBE_ACLS } from "../gen/messages.ts";

const CODES: ErrorCodes = { byReason: {}, otherwise: "UNKNOWN_SERVER_ERROR" };

/** The response repeats the message for every item, so it is much larger than the request. */
const OPTIONS = { bytesMax: SMALL_REQUEST_BYTES };

/** The APIs that are listed only so that their callers learn why they fail. The answer depends on no state. */
export function refusedApis(): Api[] {
  return [
    api(DESCRIBE_ACLS, async (_request, call) => noAcls(call), OPTIONS),
    api(
      CREATE_ACLS,
      async ({ creations }, call) => ({ results: Array(creations.length).fill(noAcls(call)) }),
      OPTIONS,
    ),
    api(
      DELETE_ACLS,
      async ({ filters }, call) => ({ filterResults: Array(filters.length).fill(noAcls(call)) }),
      OPTIONS,
    ),
  ];
}

/** The code of a Kafka without an authorizer, after which tools such as MirrorMaker continue without ACLs. */
function noAcls(call: KafkaCall): ErrorFields {
  const message = 'proglog has no Kafka ACLs; use "proglog token" and "proglog access" instead';
  return call.report(new KafkaError("SECURITY_DISABLED", "UNIMPLEMENTED", message), CODES);
}
