import { Store } from "../../src/storage/store.ts";

/** Counts what this process reads from the stores of segments during `work`. */
export async function readsOf(work: () => Promise<unknown>) {
  const { readInto } = Store.prototype;
  const reads = { count: 0, bytes: 0 };
  Store.prototype.readInto = function (target, start) {
    reads.count += 1;
    reads.bytes += target.length;
    return readInto.call(this, target, start);
  };
  await work().finally(() => {
    Store.prototype.readInto = readInto;
  });
  return reads;
}
