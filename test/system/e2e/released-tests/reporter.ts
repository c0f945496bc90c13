import type { TestEvent } from "node:test/reporters";

export interface Outcome {
  readonly name: string;
  /** Absent if the test passed. */
  readonly error?: string;
}

/** A reporter for Node.js that writes an {@link Outcome} per line. It omits tests that failed only through a subtest. */
export default async function* report(events: AsyncIterable<TestEvent>): AsyncIterable<string> {
  const line = (outcome: Outcome) => `${JSON.stringify(outcome)}\n`;
  for await (const { type, data } of events) {
    if (type === "test:stdout" || type === "test:stderr") process.stderr.write(data.message);
    if (type === "test:pass" && !data.skip) yield line({ name: data.name });
    if (type !== "test:fail") continue;
    const { error } = data.details;
    if ("failureType" in error && error.failureType === "subtestsFailed") continue;
    const cause = error.cause as Partial<Error> | undefined;
    yield line({ name: data.name, error: cause?.stack ?? error.message });
  }
}
