export const TOPIC_ARGUMENT = { name: "TOPIC", help: "Topic that holds the jobs." };

/** A queue is a topic together with one of its consumer groups. */
export const QUEUE_ARGUMENTS = [
  TOPIC_ARGUMENT,
  { name: "GROUP", help: "Consumer group that processes them." },
];
