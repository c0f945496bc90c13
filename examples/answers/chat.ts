/** The glue between the AI SDK and proglog. Each answer is a job, so any copy of the backend can stop it. */
import * as ai from "ai";
import type { Log } from "proglog";
import { resumeStream, writeStream } from "proglog/streams";
import { model } from "./model.ts";

const START_MS_MAX = 60_000;
const STOPPED = 'data: {"type":"abort"}\n\ndata: [DONE]\n\n';

/** The key of an answer's job, and of its stream. */
const keyOf = (user: string, id: string) => `${user}/answers/${id}`;

/** Writes answers, each to its end even if nobody reads it. */
export function work(log: Log) {
  return log
    .topic("prompts")
    .group("answerers")
    .run(
      async (record, { signal }) => {
        if (record.isDeletion) return;
        const messages = await ai.convertToModelMessages(record.json() as ai.UIMessage[]);
        // If the job is canceled, the model stops, and the SDK ends the stream with the event `abort`.
        const { stream } = ai.streamText({ model, messages, abortSignal: signal });
        const events = ai
          .toUIMessageStream({ stream })
          .pipeThrough(new ai.JsonToSseTransformStream());
        const { finished } = await writeStream(log.topic("chats"), record.key, events);
        await finished;
      },
      { concurrency: 100 },
    );
}

/** Appends the job, and responds once its stream has begun. */
export async function ask(log: Log, user: string, id: string, messages: ai.UIMessage[]) {
  const [key, chats] = [keyOf(user, id), log.topic("chats")];
  // `useChat` has one ID for all answers of a chat, so the key may have an earlier stream.
  const [earlier] = await chats.latest([key]);
  // The record ID keeps a page that is reloaded now from asking twice.
  const from = earlier === undefined ? 0 : earlier.offset + 1;
  await log.topic("prompts").append({ key, value: messages, id: `${from}` });
  const signal = AbortSignal.timeout(START_MS_MAX);
  for await (const _ of chats.read({ key, from, follow: true, signal })) break;
  return resume(log, user, id);
}

/** Responds with the answer so far, and then with the rest as it arrives. */
export function resume(log: Log, user: string, id: string) {
  const headers = ai.UI_MESSAGE_STREAM_HEADERS;
  return resumeStream(log.topic("chats"), keyOf(user, id), { headers });
}

/** @returns false if the answer was finished first, or was never asked for */
export async function stop(log: Log, user: string, id: string): Promise<boolean> {
  const [key, chats, prompts] = [keyOf(user, id), log.topic("chats"), log.topic("prompts")];
  const [job] = await prompts.latest([key]);
  if (job === undefined || job.isDeletion) return false;
  if (!(await prompts.group("answerers").job(job).cancel({ includeRunning: true }))) return false;
  // A job that had not begun has no stream, for which its readers wait.
  const [last] = await chats.latest([key]);
  if (`${last === undefined ? 0 : last.offset + 1}` === job.id)
    await (await writeStream(chats, key, new Blob([STOPPED]).stream())).finished;
  return true;
}

/** Deletes a chat with its answers and their jobs. The chat's own key comes last, so a failed deletion can be repeated. */
export async function deleteChat(log: Log, user: string, chat: string): Promise<void> {
  const [chatKey, chats] = [`${user}/chats/${chat}`, log.topic("chats")];
  for await (const question of chats.read({ key: chatKey })) {
    if (question.isDeletion) continue;
    const { id } = question.json<{ id: string }>();
    const key = keyOf(user, id);
    // An answer that is still being written would continue after its tombstone, so wait for its end.
    await stop(log, user, id);
    const rest = await resumeStream(chats, key, { onlyActive: true });
    await rest.arrayBuffer().catch(() => {});
    await log.topic("prompts").append({ key, isDeletion: true });
    await chats.append({ key, isDeletion: true });
  }
  await chats.append({ key: chatKey, isDeletion: true });
}
