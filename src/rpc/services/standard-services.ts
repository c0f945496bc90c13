import {
  type DescFile,
  type DescService,
  type MessageInitShape,
  toBinary,
} from "@bufbuild/protobuf";
import { nestedTypes } from "@bufbuild/protobuf/reflect";
import { FileDescriptorProtoSchema } from "@bufbuild/protobuf/wkt";
import { Code } from "@connectrpc/connect";
import { onAbort } from "../../base/abortable.ts";
import { ProglogError, shortened } from "../../base/errors.ts";
import { CLUSTER_ID_HEADER, SERVER_ID_HEADER } from "../../base/routing-headers.ts";
import { KIB } from "../../base/units.ts";
import { untilAborted, Wakeup } from "../../base/wakeup.ts";
import { file_google_rpc_error_details } from "../../gen/google/rpc/error_details_pb.ts";
import {
  ServerReflection,
  type ServerReflectionRequest,
  type ServerReflectionResponseSchema,
} from "../../gen/grpc/reflection/v1/reflection_pb.ts";
import { ServerReflection as ServerReflectionAlpha } from "../../gen/grpc/reflection/v1alpha/reflection_pb.ts";
import {
  Health,
  HealthCheckResponse_ServingStatus as Status,
} from "../../gen/health/v1/health_pb.ts";
import type { ServingState } from "../../service/serving-state.ts";
import type { Call } from "../calls/call.ts";
import { generated, ownBidiStream, ownServerStream, ownUnary } from "../message-method.ts";
import type { Method } from "../method.ts";

/**
 * `grpc.health.v1.Health`, by the local names of its methods. All services have the same state.
 * @param services their names; "" is the whole server
 * @param self the IDs of this server and its cluster, which are undefined and empty while it is starting
 */
export function healthService(
  state: ServingState,
  services: readonly string[],
  self: { readonly nodeId: string | undefined; readonly clusterId: string },
): Readonly<Record<string, Method>> {
  const known = new Set(["", ...services]);
  const status = () => (state.isServing ? Status.SERVING : Status.NOT_SERVING);
  return {
    check: ownUnary(Health.method.check, async ({ service }, call) => {
      const { nodeId, clusterId } = self;
      if (nodeId !== undefined) call.responseHeader.set(SERVER_ID_HEADER, nodeId);
      if (clusterId !== "") call.responseHeader.set(CLUSTER_ID_HEADER, clusterId);
      if (known.has(service)) return { status: status() };
      const why = `Cannot check the health of service "${service}": the service does not exist`;
      throw new ProglogError("SERVICE_NOT_FOUND", why, { metadata: { service } });
    }),

    list: ownUnary(Health.method.list, async () => ({
      statuses: Object.fromEntries([...known].map((name) => [name, { status: status() }])),
    })),

    // Sends the status, and each change of it. The stream ends after the last change, a drain.
    watch: ownServerStream(Health.method.watch, ({ service }, call) =>
      generated(Health.method.watch.output, watch(service, call)),
    ),
  };

  async function* watch(service: string, call: Call) {
    const changed = new Wakeup();
    const unsubscribe = [state.subscribe(changed.wake), onAbort(call.signal, changed.wake)];
    try {
      let told: Status | undefined;
      while (!call.signal.aborted) {
        const now = known.has(service) ? status() : Status.SERVICE_UNKNOWN;
        if (now !== told) yield { status: now };
        told = now;
        state.draining.throwIfAborted();
        call.cancelIfClientEnds();
        await changed.wait();
      }
      throw call.signal.reason;
    } finally {
      for (const end of unsubscribe) end();
    }
  }
}

/** The service in both versions of the protocol. They differ in their names only. */
const REFLECTION = [
  ServerReflection,
  ServerReflectionAlpha as unknown as typeof ServerReflection,
] as const;

type Answer = NonNullable<
  MessageInitShape<typeof ServerReflectionResponseSchema>["messageResponse"]
>;

/**
 * A service for each version of `grpc.reflection`, which describes the API to clients.
 * @param services those that clients may know, beside reflection itself
 */
export function reflectionServices(
  services: readonly DescService[],
): readonly (readonly [DescService, Readonly<Record<string, Method>>])[] {
  let answers: ReflectionAnswers | undefined;
  return REFLECTION.map((service) => {
    const { serverReflectionInfo: method } = service.method;
    const serverReflectionInfo = ownBidiStream(method, (requests, call) => {
      // Made for the first client that asks: a server starts sooner.
      answers ??= new ReflectionAnswers(services);
      return answers.to(requests, call);
    });
    return [service, { serverReflectionInfo }];
  });
}

/** Memory that is reserved for a response: the descriptors of a file and its imports. */
const RESPONSE_BYTES_MAX = 64 * KIB;

/** Responds with the descriptors of the generated code. */
class ReflectionAnswers {
  readonly #services: readonly string[];
  readonly #files = new Map<string, DescFile>();
  readonly #symbols = new Map<string, DescFile>();
  readonly #encoded = new Map<DescFile, Uint8Array>();

  constructor(services: readonly DescService[]) {
    const all = [...services, ...REFLECTION];
    this.#services = all.map(({ typeName }) => typeName).toSorted();
    for (const { file } of all) this.#add(file);
    // No service refers to the details of errors, but clients look them up to show them.
    this.#add(file_google_rpc_error_details);
  }

  /** Clients leave the stream open: a drain ends it. */
  async *to(
    requests: AsyncIterable<ServerReflectionRequest>,
    { server, share }: Call,
  ): AsyncGenerator<MessageInitShape<typeof ServerReflectionResponseSchema>, void> {
    for await (const request of untilAborted(requests, server.draining)) {
      // A request of a few bytes can have a response of many kilobytes.
      await share?.take(RESPONSE_BYTES_MAX);
      yield {
        validHost: request.host,
        originalRequest: request,
        messageResponse: this.#answer(request.messageRequest),
      };
      share?.giveBack();
    }
  }

  #answer(request: ServerReflectionRequest["messageRequest"]): Answer {
    switch (request.case) {
      case "fileByFilename":
        return this.#fileAnswer(this.#files.get(request.value), request.value);
      case "fileContainingSymbol":
        return this.#fileAnswer(this.#findSymbol(request.value), request.value);
      case "fileContainingExtension":
        return error(
          Code.NotFound,
          `No extensions of "${request.value.containingType}" were found`,
        );
      case "allExtensionNumbersOfType": {
        const type = request.value;
        if (this.#findSymbol(type) === undefined)
          return error(Code.NotFound, `Type "${type}" was not found`);
        const value = { baseTypeName: type, extensionNumber: [] };
        return { case: "allExtensionNumbersResponse", value };
      }
      case "listServices":
        return {
          case: "listServicesResponse",
          value: { service: this.#services.map((name) => ({ name })) },
        };
      default:
        return error(
          Code.InvalidArgument,
          "This server does not support this kind of reflection request",
        );
    }
  }

  /** The file and its imports, so that a client needs one request: dependencies last. */
  #fileAnswer(file: DescFile | undefined, asked: string): Answer {
    if (file === undefined) return error(Code.NotFound, `File or symbol "${asked}" was not found`);
    const files = withImports(file);
    return {
      case: "fileDescriptorResponse",
      value: {
        fileDescriptorProto: files.map((one) => this.#encode(one)),
      },
    };
  }

  #encode(file: DescFile): Uint8Array {
    const bytes = this.#encoded.get(file) ?? toBinary(FileDescriptorProtoSchema, file.proto);
    this.#encoded.set(file, bytes);
    return bytes;
  }

  #findSymbol(name: string): DescFile | undefined {
    return this.#symbols.get(name.replace(/^\./, ""));
  }

  #add(file: DescFile): void {
    const name = file.proto.name;
    if (this.#files.has(name)) return;
    this.#files.set(name, file);
    for (const symbol of symbolsOf(file)) this.#symbols.set(symbol, file);
    for (const imported of file.dependencies) this.#add(imported);
  }
}

/** A message may quote the request. */
const MESSAGE_CHARACTERS_MAX = 500;

function error(errorCode: Code, message: string): Answer {
  const errorMessage = shortened(message, MESSAGE_CHARACTERS_MAX);
  return { case: "errorResponse", value: { errorCode, errorMessage } };
}

function withImports(file: DescFile, found = new Set<DescFile>()): DescFile[] {
  if (!found.has(file)) {
    found.add(file);
    for (const imported of file.dependencies) withImports(imported, found);
  }
  return [...found];
}

/** Full names of all that a file declares: services, methods, messages, fields, enums and their values. */
function* symbolsOf(file: DescFile): Generator<string> {
  for (const type of nestedTypes(file)) {
    const { typeName } = type;
    yield typeName;
    if (type.kind === "service") {
      for (const { name } of type.methods) yield `${typeName}.${name}`;
    } else if (type.kind === "message") {
      for (const { name } of [...type.fields, ...type.oneofs]) yield `${typeName}.${name}`;
    } else if (type.kind === "enum") {
      // The names of values are in the scope of the enum, as in C++.
      const scope = typeName.slice(0, typeName.lastIndexOf(".") + 1);
      for (const { name } of type.values) yield scope + name;
    }
  }
}
