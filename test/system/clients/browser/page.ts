import { createClient } from "@connectrpc/connect";
import { LogService } from "../../../../src/gen/proglog/v1/log_service_pb.ts";
import { type Check, type Subject, subjectOf, text } from "../typescript/check.ts";
import type { PageApi, PageGlobal } from "./page-api.ts";
import { pageChecks } from "./page-checks.ts";
import { TRANSPORTS } from "./ways.ts";

// Bundled for the browser and loaded by a page of another origin than the server's.

const LOG_SERVICE = "proglog.v1.LogService";

const tests = globalThis as unknown as PageGlobal;

interface Client {
  readonly checks: Readonly<Record<string, Check>>;
  readonly subject: Subject;
}

const clients = new Map<string, Client>();

const api: PageApi = {
  open({ name, baseUrl, transport, isHttp2 }) {
    const calls = subjectOf(TRANSPORTS[transport](baseUrl), `browser-${name}`);
    const subject = { ...calls, restart: () => tests.restart(name) };
    clients.set(name, { checks: pageChecks(isHttp2), subject });
  },

  async check(client, name) {
    const { checks, subject } = clients.get(client) ?? {};
    const check = checks?.[name];
    if (check === undefined || subject === undefined) throw new Error(`No ${client}: ${name}`);
    await check(subject);
  },

  async intrude(baseUrl) {
    const gotThrough: string[] = [];
    const attempt = async (what: string, call: Promise<unknown>): Promise<void> => {
      const isThrough = await call.then(
        () => true,
        () => false,
      );
      if (isThrough) gotThrough.push(what);
    };
    const record = { value: text("from elsewhere") };
    for (const [name, open] of Object.entries(TRANSPORTS)) {
      const client = createClient(LogService, open(baseUrl));
      await attempt(`${name} Produce`, client.produce({ topic: "default", records: [record] }));
      await attempt(`${name} Consume`, client.consume({ topic: "default" }));
    }
    // Requests that browsers send without asking the server first. Their answers cannot
    // be read, so only the topic shows whether they did something.
    const url = `${baseUrl}/${LOG_SERVICE}/Produce`;
    const body = JSON.stringify({ topic: "default", records: [{ value: "QUJD" }] });
    for (const type of ["text/plain", "application/x-www-form-urlencoded", ""]) {
      const simple = new Blob([body], { type });
      await fetch(url, { method: "POST", mode: "no-cors", body: simple }).catch(() => {});
    }
    const query = `connect=v1&encoding=json&message=${encodeURIComponent(body)}`;
    await fetch(`${url}?${query}`, { mode: "no-cors" }).catch(() => {});
    return gotThrough;
  },
};

Object.assign(globalThis, api);
