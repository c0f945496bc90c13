import {
  GET_LATEST_REQUEST_CONSISTENCY_NUMBER,
  GET_LATEST_REQUEST_KEYS_NUMBER,
  GET_LATEST_REQUEST_MAX_BYTES_NUMBER,
  GET_LATEST_REQUEST_ONE_PARTITION_NUMBER,
  GET_LATEST_REQUEST_READ_OFFSET_NUMBER,
  GET_LATEST_REQUEST_TOPIC_ID_NUMBER,
  GET_LATEST_REQUEST_TOPIC_NUMBER,
} from "../../gen/fields.ts";
import type { GetLatestRequest } from "../../gen/proglog/v1/log_service_pb.ts";
import { GROUP_DEPTH_MAX, WireReader } from "../protobuf.ts";

/**
 * Decodes a GetLatestRequest as protobuf-es does, but drops unknown fields. The library would take a tenth of the time of a
 * look-up.
 * @throws MESSAGE_INVALID
 */
export function scanLatestRequest(body: Uint8Array): GetLatestRequest {
  const message: GetLatestRequest = {
    $typeName: "proglog.v1.GetLatestRequest",
    topic: "",
    keys: [],
    consistency: 0,
    topicId: 0n,
    maxBytes: 0,
    onePartition: false,
  };
  const reader = new WireReader();
  reader.open(body);
  while (reader.at < body.length) {
    reader.readTag();
    switch (reader.number) {
      case GET_LATEST_REQUEST_TOPIC_NUMBER:
        message.topic = reader.readText();
        break;
      case GET_LATEST_REQUEST_KEYS_NUMBER:
        message.keys.push(reader.readPart());
        break;
      case GET_LATEST_REQUEST_READ_OFFSET_NUMBER:
        message.readOffset = BigInt(reader.readUint64());
        break;
      case GET_LATEST_REQUEST_CONSISTENCY_NUMBER:
        message.consistency = (reader.readUint32() | 0) as GetLatestRequest["consistency"];
        break;
      case GET_LATEST_REQUEST_TOPIC_ID_NUMBER:
        message.topicId = BigInt(reader.readUint64());
        break;
      case GET_LATEST_REQUEST_MAX_BYTES_NUMBER:
        message.maxBytes = reader.readUint32() | 0;
        break;
      case GET_LATEST_REQUEST_ONE_PARTITION_NUMBER:
        message.onePartition = Boolean(reader.readUint64());
        break;
      default:
        reader.skip(GROUP_DEPTH_MAX - 1);
    }
  }
  return message;
}
