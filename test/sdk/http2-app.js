/** The program of `http2-runtimes.test.ts`. It never closes its client, and must still exit. */
import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { Socket } from "node:net";
import process from "node:process";

const [url, mode] = process.argv.slice(2);
const real = fetch;
if (mode === "wrapped") globalThis.fetch = (...undiciArguments) => real(...undiciArguments);
const { connect } = await import("../../npm/gen/sdk/node.js");
const topic = connect(url).topic("default");

async function usesHttp2() {
  const count = async () => (await real(`${url}/count`)).text();
  const before = await count();
  await topic.append("a");
  return (await count()) !== before;
}

/** @returns a function that undoes it */
function replace(name, value) {
  const old = globalThis[name];
  globalThis[name] = value;
  return () => Reflect.set(globalThis, name, old);
}

const customizations = [
  () =>
    replace("fetch", (target, init) => {
      init.headers.set("x-added", "1");
      return real(target, init);
    }),
  () => replace("fetch", real.bind(globalThis)),
  () => replace("fetch", new Proxy(real, {})),
  () =>
    replace(
      "fetch",
      Object.assign((...args) => real(...args), { toString: () => `${real}` }),
    ),
  () => {
    const observe = () => {};
    subscribe("undici:request:create", observe);
    return () => unsubscribe("undici:request:create", observe);
  },
];
if ("Bun" in globalThis) {
  const { mock } = await import("bun:test");
  customizations.push(() => replace("fetch", mock(real)));
} else if (!("Deno" in globalThis)) {
  const key = Symbol.for("undici.globalDispatcher.2");
  await usesHttp2();
  const agent = globalThis[key];
  const dispatch = (...args) => agent.dispatch(...args);
  customizations.push(
    () => replace(key, new agent.constructor({ connect: { minVersion: "TLSv1.3" } })),
    () =>
      replace(
        key,
        agent.compose(() => (options, handler) => dispatch(options, handler)),
      ),
  );
}

if (mode === "http2") {
  // An idle connection now stays open, so it would keep the process alive if it could.
  Socket.prototype.setTimeout = () => {};
  for (const customize of customizations) {
    while (!(await usesHttp2()));
    const undo = customize();
    assert.equal(await usesHttp2(), false, `${customize}`);
    undo();
  }
} else if (mode === "fake timers") {
  const intervals = [];
  replace("setInterval", (callback) => ({ id: intervals.push(callback), unref() {} }));
  // A pending callback is lost when a test discards its fake clock.
  const { lastInTurn } = await import("../../npm/gen/platform/runtime.js");
  const { nextTick } = process;
  process.nextTick = () => {};
  lastInTurn(() => {});
  process.nextTick = nextTick;
  do assert.deepEqual(intervals, []);
  while (!(await usesHttp2()));
} else {
  for (let count = 0; count < 60; count += 1) await topic.append("a");
}
void topic.append("last").then(() => process.stdout.write("appended"));
