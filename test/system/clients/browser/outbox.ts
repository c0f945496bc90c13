import { connect } from "proglog";
import { openOutbox } from "proglog/outbox";

// A page that keeps what it appends; outbox.test.ts calls it.

const url = new URLSearchParams((globalThis as unknown as Window).location.search).get("log") ?? "";
const refused: string[] = [];
const log = connect(url, { timeoutMs: 2_000 });
const opening = openOutbox(log, {
  onRefused: (error, _topic, { value }) => {
    refused.push(`${error.reason} ${new TextDecoder().decode(value as Uint8Array)}`);
    return true;
  },
});
opening.catch(() => {});

interface Window {
  readonly location: { readonly search: string };
}

/** What an error tells people. */
const told = (work: Promise<unknown>) => work.then(String, (error: Error) => error.message);

Object.assign(globalThis, {
  refused,
  async append(values: readonly string[], topic = "default", options = {}): Promise<void> {
    const outbox = await opening;
    for (const value of values) await outbox.append(topic, { key: "page", value }, options);
  },
  count: async () => (await opening).count(),
  async whenSent(): Promise<void> {
    const outbox = await opening;
    while ((await outbox.count()) > 0) await new Promise((resolve) => setTimeout(resolve, 50));
  },
  async readOn(countMax: number): Promise<readonly string[]> {
    const texts: string[] = [];
    for await (const record of (await opening).read("default", { reader: "page" })) {
      if (texts.length === countMax) break;
      texts.push(record.text());
    }
    return texts;
  },
  tellAppend: () =>
    told(opening.then((outbox) => outbox.append("default", { key: "a", value: "a" }))),
  tellOpen: () => told(openOutbox(log)),
});
