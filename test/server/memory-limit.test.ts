// @runtimes bun node

import assert from "node:assert/strict";
import { test } from "node:test";
import { GIB, MIB } from "../../src/base/units.ts";
import { DEFAULT_NODE_SETTINGS } from "../../src/cluster/node-options.ts";
import { availableMemoryBytes } from "../../src/platform/memory-limit.ts";
import { resolveSettings } from "../../src/server/load-settings.ts";
import { budgetMemory } from "../../src/server/memory-budgets.ts";
import { createRequestMemory } from "../../src/service/admission/request-memory.ts";
import { messageBytesMax, REQUEST_LIMITS, toLimits } from "../../src/service/limits.ts";

const REQUEST_BYTES = 8 * MIB;

test("an explicit limit that is too small for the largest request is refused", () => {
  const resolve = (flags: Record<string, string>) => () => resolveSettings({ flags, env: {} });
  assert.throws(resolve({ "memory-limit": "255MiB" }), /needs at least 256\s?MiB/);
  assert.doesNotThrow(resolve({ "memory-limit": "256MiB" }));
  const large = { "request-bytes-max": "64MiB" };
  assert.throws(resolve({ ...large, "memory-limit": "1GiB" }), /--request-bytes-max 64\s?MiB/);
  assert.doesNotThrow(resolve(large));
  assert.throws(resolve({ "memory-limit": "256MiB", archive: "s3://bucket/a" }), /--archive/);
});

test("every budget grows with the limit, from its smallest size to its default", () => {
  const sizesAt = (limitBytes: number) => {
    const { node, peer, rpc } = budgetMemory(limitBytes, REQUEST_BYTES);
    return { ...node, ...peer, ...rpc };
  };
  const [smallest, full] = [sizesAt(256 * MIB), sizesAt(2 * GIB)];
  // Only the ceiling and the budgets for open calls and state grow further.
  for (const [name, bytes] of Object.entries(sizesAt(64 * GIB)))
    assert.equal(
      bytes / full[name as keyof typeof full],
      /^(kafkaGroup|clientState|call|deadLetter|replica|ceiling)Bytes/.test(name) ? 32 : 1,
      name,
    );
  assert.deepEqual(sizesAt(64 * MIB), smallest);
  const defaults: Record<string, unknown> = { ...DEFAULT_NODE_SETTINGS, ...REQUEST_LIMITS };
  for (const [name, bytes] of Object.entries(full)) {
    assert.ok(smallest[name as keyof typeof full] < bytes, name);
    assert.equal(defaults[name] ?? bytes, bytes, name);
  }
  assert.deepEqual(budgetMemory(2 * GIB, REQUEST_BYTES).http, {});
});

for (const limitMib of [256, 384, 1_024, 2_048, 65_536]) {
  test(`with ${limitMib} MiB, the reserves and the shared memory add up to three quarters`, () => {
    const limits = toLimits(budgetMemory(limitMib * MIB, REQUEST_BYTES).rpc);
    const { shared, ...budgets } = createRequestMemory(limits);
    let bytes = shared.bytesMax;
    for (const [name, budget] of Object.entries(budgets)) {
      if (!name.endsWith("large_requests")) bytes += budget.reserveBytes;
      assert.ok(budget.availableTo("caller") >= budget.bytesMax, `${name} can be filled`);
    }
    assert.equal(bytes, 0.75 * limitMib * MIB);
    shared.resize(0);
    assert.ok(budgets.requests.availableTo("caller") >= messageBytesMax(limits, true));
  });

  test(`with ${limitMib} MiB, anonymous callers and end users leave half of the shared memory`, () => {
    const limits = toLimits(budgetMemory(limitMib * MIB, REQUEST_BYTES).rpc);
    const { shared, ...budgets } = createRequestMemory(limits);
    for (const [name, budget] of Object.entries(budgets)) {
      if (/^(anonymous|unadmitted|end_user)_/.test(name))
        budget.add("anybody", Math.min(budget.bytesMax, budget.availableTo("anybody")));
    }
    assert.ok(shared.freeBytes >= shared.bytesMax / 2, `${shared.freeBytes} bytes are left`);
  });
}

test("the default is the lowest limit of the process's control groups, or the memory of the machine", () => {
  const limitOf = (files: Record<string, string>) =>
    availableMemoryBytes((path) => files[path] ?? "", 8 * GIB);
  const groups = "/proc/self/cgroup";
  assert.equal(limitOf({}), 8 * GIB);
  assert.equal(limitOf({ [groups]: "0::/\n", "/sys/fs/cgroup/memory.max": "max\n" }), 8 * GIB);
  assert.equal(limitOf({ [groups]: "0::/\n", "/sys/fs/cgroup/memory.max": `${GIB}\n` }), GIB);
  const ofUnit = {
    [groups]: "0::/system.slice/proglog.service\n",
    "/sys/fs/cgroup/system.slice/memory.max": `${2 * GIB}\n`,
    "/sys/fs/cgroup/system.slice/proglog.service/memory.max": `${3 * GIB}\n`,
  };
  assert.equal(limitOf(ofUnit), 2 * GIB);
  const [version1, file] = [
    "5:cpu:/a\n4:memory:/docker/f00\n",
    "/sys/fs/cgroup/memory/memory.limit_in_bytes",
  ];
  assert.equal(limitOf({ [groups]: version1, [file]: `${GIB}\n` }), GIB);
  assert.equal(limitOf({ [groups]: version1, [file]: "9223372036854771712\n" }), 8 * GIB);
  const ofHiddenParent = {
    [groups]: version1,
    [file]: "9223372036854771712\n",
    "/sys/fs/cgroup/memory/memory.stat": `rss 1\nhierarchical_memory_limit ${GIB}\nhierarchical_memsw_limit 1\n`,
  };
  assert.equal(limitOf(ofHiddenParent), GIB);
});
