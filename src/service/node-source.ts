import type { Abortable } from "../base/abortable.ts";
import type { Clock } from "../base/environment.ts";
import { ProglogError } from "../base/errors.ts";
import { waitFor } from "../base/wait.ts";
import type { ClusterView } from "../cluster/cluster-view.ts";
import type { Partition, Topics } from "../topics/topics.ts";

/** What calls use of the node. */
export interface ServedNode {
  readonly topics: Topics;
  /** Knows which server leads each topic. */
  readonly cluster: ClusterView;
}

/**
 * The topics and the cluster, for operations that may be requested before recovery has opened them. Only the service
 * holds this object; a front end never does.
 */
export class NodeSource {
  /** Both are undefined until recovery has opened the topics. */
  ready: Topics | undefined;
  cluster: ClusterView | undefined;
  readonly #opened: Promise<void>;
  readonly #clock: Clock;
  readonly #waitMs: number;

  /** @param waitMs how long a call waits for the node; a deadline may end the wait earlier */
  constructor(node: ServedNode | Promise<ServedNode>, clock: Clock, waitMs: number) {
    this.#clock = clock;
    this.#waitMs = waitMs;
    const open = ({ topics, cluster }: ServedNode) => {
      this.ready = topics;
      this.cluster = cluster;
    };
    // If it rejects, the server does not start, and reports the reason itself.
    if (node instanceof Promise) this.#opened = node.then(open, () => {});
    else this.#opened = Promise.resolve(open(node));
  }

  /** Calls `listener` when the node has opened, unless that fails. */
  whenOpen(listener: (cluster: ClusterView) => void): void {
    void this.#opened.then(() => this.cluster && listener(this.cluster));
  }

  /** As {@link ready}. @throws STARTING when it is undefined */
  get present(): Topics {
    if (this.ready === undefined) throw notReady();
    return this.ready;
  }

  /** As {@link cluster}. @throws STARTING when it is undefined */
  get view(): ClusterView {
    if (this.cluster === undefined) throw notReady();
    return this.cluster;
  }

  /**
   * The topic that a request names, when {@link ready} is set.
   * @param request `topicId` is 0 or absent to accept any topic of that name
   * @throws TOPIC_NAME_INVALID, TOPIC_NOT_FOUND, TOPIC_REPLACED
   */
  topicOf(request: { readonly topic: string; readonly topicId?: number }): Partition {
    if (this.ready === undefined) throw notReady();
    return this.ready.topic(request.topic, request.topicId || undefined);
  }

  /** Waits for the node. @throws STARTING when it does not open in time; the caller's reason when it gives up before */
  async get(caller: Abortable): Promise<Topics> {
    if (this.ready !== undefined) return this.ready;
    await waitFor(this.#clock, this.#waitMs, this.#opened, caller);
    if (caller.reason !== undefined) throw caller.reason;
    return this.present;
  }
}

function notReady(): ProglogError {
  return new ProglogError("STARTING", "Cannot serve the request yet: the server is starting");
}
