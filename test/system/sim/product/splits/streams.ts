import assert from "node:assert/strict";
import type { PlainRequest } from "../cluster.ts";
import { inEachSplitTopic } from "./topics.ts";

const NAMES = ["chat-1", "chat-2"];
const TEXT = { "content-type": "text/plain" };

/** Each stream has a producer that sometimes repeats an old request, and a reader that continues from its offset. */
export const SPLIT_STREAMS = inEachSplitTopic(["split: stream compared"], (world, topic) => {
  const host = world.cluster.addHost(`browser-of-${topic.name}`);

  const actorOf = (name: string) => {
    let [count, text, offset] = [0, "", "-1"];
    let firstTag = "";
    /** Repeats a request while servers are unavailable. */
    const send = async (query: string, init: PlainRequest = {}) => {
      for (; ; await world.sleep(100, 500)) {
        const url = `${world.pick(host.urls)}/streams/${topic.name}/${name}${query}`;
        const response = await host.request(url, world.cluster.administratorToken, init);
        if (response === undefined || response.status > 500 || response.status === 429) continue;
        assert.ok(response.status < 300, `${url}: ${response.status} ${response.text}`);
        return response;
      }
    };
    const post = (seq: number, more = {}) => {
      const producer = { "producer-id": "p", "producer-epoch": "0", "producer-seq": `${seq}` };
      const headers = { ...TEXT, ...producer, ...more };
      return send("", { method: "POST", headers, body: `${seq},` });
    };
    const append = async () => {
      await post(count);
      count += 1;
      if (!world.chance(0.2)) return;
      const { status } = await post(world.integer(0, count - 1));
      assert.equal(status, 204, "A repeated request was appended");
    };
    const read = async (live = "") => {
      const { headers, ...response } = await send(`?offset=${offset}${live}`);
      text += response.text;
      offset = headers.get("stream-next-offset") ?? "";
      return headers;
    };
    /** The part of an ETag that identifies the stream. */
    const tag = async () => (await send("")).headers.get("etag")?.split(":", 2).join() ?? "";

    return {
      async prepare() {
        await send("", { method: "PUT", headers: TEXT });
        await append();
        firstTag = await tag();
      },
      run: () =>
        Promise.all([
          world.repeat(200, 5_000, append),
          world.repeat(0, 2_000, async () => void (await read("&live=long-poll"))),
        ]),
      async finish() {
        await post(count, { "stream-closed": "true" });
        while (!(await read()).has("stream-closed"));
        assert.equal(text, Array.from({ length: count + 1 }, (_, at) => `${at},`).join(""));
        assert.equal(await tag(), firstTag);
        world.count("split: stream compared");
      },
    };
  };

  const actors = NAMES.map(actorOf);
  const inAll = (step: "prepare" | "run" | "finish") => async () => {
    await Promise.all(actors.map((actor) => actor[step]()));
  };
  return { prepare: inAll("prepare"), run: inAll("run"), finish: inAll("finish") };
});
