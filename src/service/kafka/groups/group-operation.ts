import { onAbort } from "../../../base/abortable.ts";
import type { ClusterView } from "../../../cluster/cluster-view.ts";
import { NO_TOPIC } from "../../access/rules.ts";
import type { RequestContext, ServerContext } from "../../context.ts";
import { ANYWHERE, type Operation, operation } from "../../operation.ts";
import { Coordinator } from "./coordinator.ts";
import { checkGroupId } from "./errors.ts";
import { type Requester, requesterOf } from "./requester.ts";

export interface GroupRequest {
  readonly group: string;
}

/** What the operations on groups work with. */
export interface GroupCall {
  readonly coordinator: Coordinator;
  readonly requester: Requester;
  readonly context: RequestContext;
  readonly view: ClusterView;
}

/** The latest coordinator of each node. */
const coordinators = new WeakMap<ClusterView, Coordinator>();

/** The coordinator of a term is created at its first use. @throws NOT_LEADER, DRAINING */
export function groupCall(view: ClusterView, context: RequestContext): GroupCall {
  let coordinator = coordinators.get(view);
  if (coordinator === undefined || coordinator.hasEnded) {
    coordinator = createCoordinator(view, context.server);
    coordinators.set(view, coordinator);
  }
  return { coordinator, requester: requesterOf(context), context, view };
}

/** Defines an operation on one group. Only the coordinator serves it, and it authorizes the topics itself. */
export function groupOperation<Request, Result>(
  serve: (request: Request & GroupRequest, call: GroupCall) => Promise<Result>,
): Operation<Request & GroupRequest, Result> {
  return operation(ANYWHERE, async ({ view }, request: Request & GroupRequest, context) => {
    checkGroupId(request.group);
    return await serve(request, groupCall(view, context));
  });
}

/** Logs an administrative change when its call has ended. */
export function audit(context: RequestContext, group: string, topics: readonly string[] = []) {
  // An RPC names its topic, so the service logs it already.
  if (context.access.needs?.needs === "topic") return;
  const topic = [...new Set(topics)].join(",");
  context.server.guard?.allow(context, NO_TOPIC, { group, topic });
}

function createCoordinator({ kafka }: ClusterView, { clock, draining, logger }: ServerContext) {
  draining.throwIfAborted();
  const term = kafka.beginCoordinating();
  term.ended.whenAborted(onAbort(draining, () => term.end()));
  return new Coordinator({
    term,
    clock,
    logger,
    offsets: kafka.offsets,
    memory: kafka.coordinatorMemory(term),
    findTopic: (name) => kafka.topic(name),
    topicNames: () => kafka.topicNames(() => true),
  });
}
