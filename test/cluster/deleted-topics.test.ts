// @tiers ci
// @runtimes node
// @schedule own-process

import assert from "node:assert/strict";
import { test } from "node:test";
import { collectGarbage } from "../support/garbage.ts";
import { Several } from "../support/simulated/cluster.ts";

const TOPICS = 60;
/** A collection that keeps something of every topic reaches this size, even if three servers share the topics. */
const SIZE = TOPICS / 4;

type Collection = { readonly size: number };

/** Watches all maps and sets. @returns a function that lists the code which filled those that are still large */
function watchCollections(): () => string[] {
  const seen = new WeakSet<Collection>();
  const grown: { reference: WeakRef<Collection>; place: string }[] = [];
  for (const [prototype, method] of [
    [Map.prototype, "set"],
    [Set.prototype, "add"],
  ] as const) {
    const insert = Reflect.get(prototype, method);
    Reflect.set(prototype, method, function (this: Collection, ...args: unknown[]) {
      if (this.size === SIZE - 1 && !seen.has(this)) {
        seen.add(this);
        grown.push({
          reference: new WeakRef(this),
          place: new Error().stack?.split("\n")[2] ?? "",
        });
      }
      return insert.apply(this, args);
    });
  }
  return () =>
    grown
      .filter(({ reference }) => (reference.deref()?.size ?? 0) >= SIZE)
      .map(({ place }) => place);
}

test("no map or set of a server grows with the number of deleted topics", async (t) => {
  const cluster = await Several.three();
  t.after(() => cluster.closeAll());
  const findLarge = watchCollections();
  const names = Array.from({ length: TOPICS }, (_, at) => `topic-${at}`);
  for (const name of names) {
    await cluster.create(name);
    await cluster.until(() => cluster.isReplicated(name));
    await cluster.append(name, "a");
    // The balancer moves most of them back.
    await cluster.lead(name, "b");
  }
  await cluster.clock.advance(20_000);
  const { node } = await cluster.leads("_cluster");
  for (const name of names) await cluster.run(node.topics.delete(name));
  // An idle server keeps its last sample of the load.
  for (const { name } of cluster.running()) {
    await cluster.lead("default", name);
    await cluster.append("default", "a");
  }
  await cluster.clock.advance(60_000);
  await collectGarbage();
  assert.deepEqual(
    findLarge().filter((place) => /\/src\/(?!testing\/)/.test(place)),
    [],
  );
});
