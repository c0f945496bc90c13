import { Code, ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { LogService } from "./gen/proglog/v1/log_service_pb.ts";

const RETRY_MS = 1_000;

const status = document.querySelector("#status");
const list = document.querySelector("#records");
const settings = document.querySelector("#tail");

/** For the Connect protocol, use createConnectTransport instead. Nothing else changes. */
function connect() {
  return createClient(LogService, createGrpcWebTransport({ baseUrl: settings.server.value }));
}

/** Shows the last records of a topic and follows it. After an error, resumes at the last position. */
async function tail(log, topic, signal) {
  const end = { topic, start: { case: "lastRecords", value: 10n } };
  let request = end;
  while (!signal.aborted) {
    try {
      for await (const { records, resumeOffset, topicId } of log.consumeStream(request, {
        signal,
      })) {
        for (const { offset, record } of records) show(offset, record.value);
        // Only the first message has the topic's ID.
        const start = { case: "offset", value: resumeOffset };
        request = { topic, topicId: topicId || request.topicId, start };
        status.textContent = `Tailing ${topic}, at offset ${resumeOffset}`;
      }
    } catch (thrown) {
      if (signal.aborted) return;
      const error = ConnectError.from(thrown);
      // The topic was deleted, replaced or trimmed, so the saved offset is no longer valid.
      if (error.code === Code.NotFound || error.code === Code.OutOfRange) request = end;
      status.textContent = `${error.rawMessage}. Trying again.`;
    }
    await new Promise((resolve) => setTimeout(resolve, RETRY_MS));
  }
}

function show(offset, value) {
  const item = document.createElement("li");
  item.value = Number(offset);
  item.textContent = new TextDecoder().decode(value);
  list.prepend(item);
}

let tailing = new AbortController();
settings.addEventListener("submit", (event) => {
  event.preventDefault();
  tailing.abort();
  tailing = new AbortController();
  list.replaceChildren();
  void tail(connect(), settings.topic.value, tailing.signal);
});

document.querySelector("#produce").addEventListener("submit", async (event) => {
  event.preventDefault();
  const input = event.target.value;
  const records = [{ value: new TextEncoder().encode(input.value) }];
  try {
    const { firstOffset } = await connect().produce({ topic: settings.topic.value, records });
    status.textContent = `Produced offset ${firstOffset}`;
    input.value = "";
  } catch (thrown) {
    status.textContent = ConnectError.from(thrown).rawMessage;
  }
});
