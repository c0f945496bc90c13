/** Kafka's rule. */
const TOPIC_NAME = /^(?!\.\.?$)[A-Za-z0-9._-]{1,249}$/;
const SERVER_TOPIC_NAME = /^(?:_cluster|_proglog[A-Za-z0-9._-]{0,241})$/;

/** True for names that a client's topic may have. */
export function isTopicName(name: string): boolean {
  return TOPIC_NAME.test(name) && !isServerTopic(name);
}

/** True for names of the server's own topics. */
export function isServerTopic(name: string): boolean {
  return SERVER_TOPIC_NAME.test(name);
}
