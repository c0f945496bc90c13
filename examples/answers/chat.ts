/** The glue between the AI SDK and proglog: the two routes that the SDK's chat transport calls. */
import * as ai from "ai";
import type { Topic } from "proglog";
import { resumeStream, writeStream } from "proglog/streams";
import { model } from "./model.ts";

/** Starts an answer. It is written to the end even if nobody reads the response. */
export async function ask(chats: Topic, user: string, id: string, messages: ai.UIMessage[]) {
  const { stream } = ai.streamText({ model, messages: await ai.convertToModelMessages(messages) });
  const events = ai.toUIMessageStream({ stream }).pipeThrough(new ai.JsonToSseTransformStream());
  await writeStream(chats, `${user}/answers/${id}`, events);
  return resume(chats, user, id);
}

/** Responds with the answer so far, and then with the rest as it arrives. */
export function resume(chats: Topic, user: string, id: string) {
  return resumeStream(chats, `${user}/answers/${id}`, { headers: ai.UI_MESSAGE_STREAM_HEADERS });
}
