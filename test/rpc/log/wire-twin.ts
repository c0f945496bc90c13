import { clone, createFileRegistry, type DescService, type FileRegistry } from "@bufbuild/protobuf";
import {
  type DescriptorProto,
  FieldDescriptorProto_Type,
  type FileDescriptorProto,
  FileDescriptorProtoSchema,
} from "@bufbuild/protobuf/wkt";
import { assert } from "../../../src/base/errors.ts";
import {
  file_proglog_v1_log_service,
  LogService,
} from "../../../src/gen/proglog/v1/log_service_pb.ts";

/** `bytes` and a message are the same on the wire: tag, length, content. */
const RECORDS = ["ProduceRequest", "records"] as const;

/**
 * LogService with `bytes` for every record that a client sends: with it protobuf-es finds in a
 * request what `ProduceScanner` is to find.
 */
export const WireLogService: DescService = makeTwin();

function makeTwin(): DescService {
  const file = clone(FileDescriptorProtoSchema, file_proglog_v1_log_service.proto);
  makeBytes(file, ...RECORDS);
  const service = registryOf(file).getService(LogService.typeName);
  assert(service !== undefined, `No ${LogService.typeName} in its own file`);
  return service;
}

function registryOf(file: FileDescriptorProto): FileRegistry {
  const imports = new Map(
    file_proglog_v1_log_service.dependencies.map((imported) => [imported.proto.name, imported]),
  );
  return createFileRegistry(file, (name) => imports.get(name));
}

function makeBytes(file: FileDescriptorProto, messageName: string, fieldName: string): void {
  const named = (message: DescriptorProto) => message.name === messageName;
  const field = file.messageType.find(named)?.field.find(({ name }) => name === fieldName);
  assert(field !== undefined, `No field ${messageName}.${fieldName}`);
  field.type = FieldDescriptorProto_Type.BYTES;
  field.typeName = "";
}
