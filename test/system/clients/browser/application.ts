import { connect, type Log, LogError } from "proglog";

// What an application does in a page; application.test.ts calls it there.

const seen: string[] = [];

export const application = {
  seen,
  async begin(url: string): Promise<string> {
    const topic = connect(url).topic("default");
    await Promise.all(["a", "b"].map((value) => topic.append({ key: "page", value })));
    const refused = await topic.append("x", { ifNextOffset: 0 }).catch((error) => error);
    const follow = async () => {
      for await (const record of topic.read({ follow: true })) seen.push(record.text());
    };
    void follow();
    return refused instanceof LogError ? `${refused.reason}` : "";
  },
  follow(log: Log, key: string): void {
    void (async () => {
      const topic = log.topic("default");
      for await (const record of topic.read({ key, follow: true })) seen.push(record.text());
    })();
  },
  /** Eight members of a group wait for records. */
  work(url: string): void {
    const group = connect(url).topic("default").group("pages");
    void group.run((record) => void seen.push(`${record.text()} is done`), { concurrency: 8 });
  },
  async append(url: string, value: string): Promise<number> {
    return (await connect(url).topic("default").append(value)).offset;
  },
};
