import type { TopicNeed } from "../cluster/cluster-view.ts";
import type { RequestContext } from "./context.ts";
import { mayHaveWritten } from "./log/sub-batch.ts";
import type { NodeSource } from "./node-source.ts";
import type { Operation, Target } from "./operation.ts";

/**
 * Serves a request at this server's replica. A read that overlaps a split may have missed records, and may return a position that
 * the children do not have. Its result is therefore dropped, as is the refusal of a write, which may follow from such a read.
 * @throws `SplitGate.error`, after which the request is routed again
 */
export async function serveUnlessSplit<Request, Result>(
  node: NodeSource,
  operation: Operation<Request, Result>,
  request: Request,
  context: RequestContext,
  target: Target,
  need: TopicNeed = target.need,
): Promise<Result> {
  const gate = node.view.splitGateOf(target);
  const partitionCount = gate?.partitionCount ?? 0;
  let result: Result;
  try {
    result = await operation.serve(node, request, context, need);
  } catch (thrown) {
    if (!mayHaveWritten(thrown)) gate?.check(partitionCount);
    throw thrown;
  }
  if (!operation.isWrite && !operation.staysOpen) gate?.check(partitionCount);
  return result;
}
