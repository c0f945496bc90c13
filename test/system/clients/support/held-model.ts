/**
 * Preloaded into the backend of examples/answers. It holds each answer after the number 60 until standard input ends, so
 * that an answer is unfinished when the test kills a server, however slow the machine is. An answer that is to be stopped is
 * held after the number 3 until then.
 */
import { once } from "node:events";
import { model } from "../../../../examples/answers/model.ts";

const released = once(process.stdin.resume(), "end");
const { doStream } = model;

model.doStream = async (options) => {
  const { stream } = await doStream(options);
  const { abortSignal, prompt } = options;
  const stopped =
    JSON.stringify(prompt.at(-1)).includes("Stop me") && abortSignal && once(abortSignal, "abort");
  return {
    stream: stream.pipeThrough(
      new TransformStream({
        async transform(part, controller) {
          controller.enqueue(part);
          if (part.type === "text-delta" && part.delta === "3, ") await stopped;
          if (part.type === "text-delta" && part.delta === "60, ") await released;
        },
      }),
    ),
  };
};
