/* Loaded before a server. With these sizes, 100,000 keys need three levels of key files, and compaction has to spill. */
import { MIB } from "../../../../src/base/units.ts";
import { DEFAULT_NODE_SETTINGS } from "../../../../src/cluster/node-options.ts";

// A memory limit of 256 MiB leaves an eighth of these sizes, and half of that for compaction.
Object.assign(DEFAULT_NODE_SETTINGS, {
  keyFileRecords: 1_024,
  keyBytesMax: 2 * MIB,
  compactionKeyBytesMax: 4 * MIB,
});
