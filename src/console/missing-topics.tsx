import { usePolled } from "./hooks.ts";
import { cluster } from "./session.ts";
import { count, visible } from "./text.ts";

const EVERY_MS = 5_000;
const NAMED_MAX = 20;

/** Names the topics that Kafka's clients wait for. The visitor needs `monitor`. */
export function MissingTopics() {
  const status = usePolled((signal) => cluster.getStatus({}, { signal }), EVERY_MS, "");
  const names = status.value?.missingTopics ?? [];
  if (names.length === 0 || status.error !== undefined) return null;
  const more = names.length - NAMED_MAX;
  return (
    <p class="warning" role="status">
      Kafka clients are waiting for {names.length === 1 ? "a topic that does" : "topics that do"}{" "}
      not exist: <strong>{visible(names.slice(0, NAMED_MAX).join(", "))}</strong>
      {more > 0 && ` and ${count(more)} more`}. Create {names.length === 1 ? "it" : "them"}, or
      start the servers with <code>--kafka-auto-create-partitions 1</code>.
    </p>
  );
}
