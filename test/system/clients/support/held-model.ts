/**
 * Preloaded into the backend of examples/answers. It holds each answer after the number 60 until standard input ends, so
 * that an answer is unfinished when the test kills a server, however slow the machine is.
 */
import { once } from "node:events";
import { model } from "../../../../examples/answers/model.ts";

const released = once(process.stdin.resume(), "end");
const { doStream } = model;

model.doStream = async (options) => {
  const { stream } = await doStream(options);
  return {
    stream: stream.pipeThrough(
      new TransformStream({
        async transform(part, controller) {
          controller.enqueue(part);
          if (part.type === "text-delta" && part.delta === "60, ") await released;
        },
      }),
    ),
  };
};
