import { create, type DescMethod, type Message, type MessageInitShape } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import { MethodOptions_IdempotencyLevel } from "@bufbuild/protobuf/wkt";
import { KIB } from "../../../../src/base/units.ts";
import { valuesMaxOf } from "../../../../src/rpc/check-request.ts";
import { isPublic } from "../../../../src/service/access/rules.ts";
import { ENCODINGS, GRPC } from "../../../access/matrix/encodings.ts";
import type { HttpRequest } from "../../../access/matrix/sender.ts";
import { httpSender, type RequestSource } from "./http-flood.ts";
import type { Row } from "./row.ts";
import type { Scene } from "./scene.ts";

export interface RpcOptions extends Pick<Row, "count" | "expected" | "waits"> {
  /** Follows the method in the name of the row. */
  readonly variant?: string;
  /** Sends only the encodings of HTTP/1.1, where each request has its own connection. */
  readonly isHttp1?: true;
  /** Changes each encoded request. */
  readonly alter?: (request: HttpRequest, scene: Scene) => RequestSource;
}

/** The longest query that fits into the headers of a request. */
const PATH_LENGTH_MAX = 15 * KIB;

/** A row that sends one message in every encoding of the access matrix. */
export function rpc<Method extends DescMethod>(
  method: Method,
  fieldsOf: (
    scene: Scene,
  ) => MessageInitShape<Method["input"]> | Promise<MessageInitShape<Method["input"]>>,
  { variant, isHttp1, alter = (request) => request, ...options }: RpcOptions = {},
): Row {
  const name = `${method.parent.typeName}/${method.name}`;
  return {
    name: variant === undefined ? name : `${name} ${variant}`,
    entrances: [name],
    ...options,
    async prepare(scene) {
      const message = create(method.input, await fieldsOf(scene));
      const isRead = method.idempotency === MethodOptions_IdempotencyLevel.NO_SIDE_EFFECTS;
      // ListKeys refuses unknown fields.
      if (isRead && method.name !== "ListKeys")
        pad(method, message, isPublic(name) ? KIB : scene.scale.paddingBytes);
      // Servers speak only gRPC.
      const encodings = name.startsWith("proglog.internal.") ? [GRPC] : ENCODINGS;
      const requests = encodings
        .flatMap((encoding) => encoding.encode(method, message) ?? [])
        .filter((request) => request.isHttp1 || !isHttp1)
        .filter(({ path }) => path.length <= PATH_LENGTH_MAX);
      return httpSender(
        scene.nextAddress,
        requests.map((request) => alter(request, scene)),
      );
    },
  };
}

/** Adds the unknown fields that a read accepts: many small ones, which each become an object, and a large one. */
function pad({ input }: DescMethod, message: Message, bytes: number): void {
  const small = { no: 1_000, wireType: WireType.Varint, data: Uint8Array.of(0) };
  const data = new BinaryWriter().bytes(new Uint8Array(bytes)).finish();
  const large = { no: 1_001, wireType: WireType.LengthDelimited, data };
  // The other half of the values is for the known fields.
  const count = Math.min(Math.floor(valuesMaxOf(input) / 2), bytes / 8);
  message.$unknown = [...Array(count).fill(small), large];
}
