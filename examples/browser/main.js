import { ConnectError, createClient } from "@connectrpc/connect";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import { LogService } from "./gen/proglog/v1/log_service_pb.ts";
import { tail } from "./tail.js";

const status = document.querySelector("#status");
const list = document.querySelector("#records");
const settings = document.querySelector("#tail");
const encode = (text) => new TextEncoder().encode(text);

/** For the Connect protocol, use createConnectTransport instead. Nothing else changes. */
function connect() {
  return createClient(LogService, createGrpcWebTransport({ baseUrl: settings.server.value }));
}

function show(value) {
  const item = document.createElement("li");
  item.textContent = new TextDecoder().decode(value);
  list.prepend(item);
}

let tailing = new AbortController();
settings.addEventListener("submit", (event) => {
  event.preventDefault();
  tailing.abort();
  tailing = new AbortController();
  list.replaceChildren();
  const topic = settings.topic.value;
  tail(connect(), topic, {
    [settings.isPrefix.checked ? "keyPrefix" : "key"]: settings.key.value,
    signal: tailing.signal,
    onMessage(records, _cursor, isNewList) {
      if (isNewList) list.replaceChildren();
      for (const { record } of records) show(record.value);
      status.textContent = `Tailing ${topic}`;
    },
    onError(error) {
      status.textContent = `${error.rawMessage}. Trying again.`;
    },
  }).catch((error) => {
    status.textContent = `${error.rawMessage}. The tail has stopped.`;
  });
});

document.querySelector("#produce").addEventListener("submit", async (event) => {
  event.preventDefault();
  const input = event.target.value;
  const records = [{ key: encode(settings.key.value), value: encode(input.value) }];
  try {
    await connect().produce({ topic: settings.topic.value, records });
    status.textContent = "Produced the record";
    input.value = "";
  } catch (thrown) {
    status.textContent = ConnectError.from(thrown).rawMessage;
  }
});
