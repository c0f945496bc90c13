/** The AI SDK's mock model, which needs no account. Any model of the SDK can replace it. */
import { simulateReadableStream } from "ai";
import { MockLanguageModelV4 } from "ai/test";

const NUMBERS = Array.from({ length: 100 }, (_, index) => index + 1);

export const model = new MockLanguageModelV4({
  async doStream({ prompt }) {
    const last = prompt.findLast((message) => message.role === "user");
    const question = last?.content.map((part) => (part.type === "text" ? part.text : "")).join("");
    const words = `You asked: ${question} I count to 100: ${NUMBERS.join(", ")}.`.split(/(?<= )/);
    const stream = simulateReadableStream({
      chunkDelayInMs: 50,
      chunks: [
        { type: "text-start" as const, id: "text" },
        ...words.map((delta) => ({ type: "text-delta" as const, id: "text", delta })),
        { type: "text-end" as const, id: "text" },
        {
          type: "finish" as const,
          finishReason: { unified: "stop" as const, raw: undefined },
          usage: {
            inputTokens: { total: 0, noCache: 0, cacheRead: 0, cacheWrite: 0 },
            outputTokens: { total: words.length, text: words.length, reasoning: 0 },
          },
        },
      ],
    });
    return { stream };
  },
});
