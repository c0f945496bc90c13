/* Lets the methods that name jobs by their offsets reach the partitions that have inherited them: see `service/work/heirs.ts`. */
import { type DescMessage, fromBinary, toBinary } from "@bufbuild/protobuf";
import { Relayed } from "../../service/service.ts";
import {
  countAtHeirs,
  type HeirAddress,
  type RemovedJob,
  serveAtHeir,
} from "../../service/work/heirs.ts";
import { bytesOf } from "../calls/envelope.ts";
import type { UnaryMethod } from "../method.ts";

interface Messages {
  readonly input: DescMessage;
  readonly output: DescMessage;
}

/** The request for an heir, in both forms. */
function toHeir<Request>(
  { input }: Messages,
  [request, body]: readonly [Request, Uint8Array],
  address: HeirAddress,
  offsets?: readonly number[],
): [Request, Uint8Array] {
  const fields = {
    topic: address.topic,
    topicId: BigInt(address.topicId),
    ...(offsets && { offsets: offsets.map(BigInt) }),
  };
  const message = { ...fromBinary(input, body), ...fields };
  return [{ ...request, ...address, ...(offsets && { offsets }) }, toBinary(input, message)];
}

/** @param ifRemoved see `serveAtHeir` */
export function atHeir<Request extends { readonly offset: number }, Result>(
  desc: Messages,
  method: UnaryMethod<Request, Result>,
  ifRemoved: (request: Request, removed: RemovedJob) => Result,
): UnaryMethod<Request, Result> {
  return {
    ...method,
    runWith: (run, request, body) =>
      serveAtHeir(
        request.offset,
        (address) =>
          address ? run(...toHeir(desc, [request, body], address)) : run(request, body),
        (removed) => ifRemoved(request, removed),
      ),
  };
}

/** For a method whose response has the `count` of the jobs that it has changed. */
export function atHeirs<Request extends { readonly offsets: readonly number[] }>(
  desc: Messages,
  method: UnaryMethod<Request, number>,
): UnaryMethod<Request, number> {
  return {
    ...method,
    runWith: (run, request, body) =>
      run(request, body).catch((thrown: unknown) =>
        countAtHeirs([...new Set(request.offsets)], thrown, async (address, offsets) => {
          const outcome = await run(...toHeir(desc, [request, body], address, offsets));
          if (!(outcome instanceof Relayed)) return outcome;
          const response: object = fromBinary(desc.output, bytesOf(outcome.response));
          return "count" in response ? Number(response.count) : 0;
        }),
      ),
  };
}
