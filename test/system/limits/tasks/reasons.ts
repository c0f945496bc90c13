/** The tasks without a row, by the reason why the size of the stored data does not decide their memory. */
export const TASKS_WITHOUT_ROW: Readonly<Record<string, readonly string[]>> = {
  "It holds two parts at most, which `archive/upload-turns` tests, and the least memory limit includes them.":
    ["archive"],
  "It reads descriptions of clusters, heads and cuts, and at most the time of one record for each topic.":
    ["announce the archive", "track the archive's lag", "find the latest usable cut"],
  "It works on state that a budget of `budgets.test.ts` counts, and frees or shrinks it.": [
    "forget idle producers",
    "pack finished producers",
    "sweep transactions",
  ],
  "It keeps a fixed number of samples for a limited number of topics or groups, which `cluster/status/histories` tests.":
    ["sample the load", "sample the lag of groups"],
  "It checks a fixed number of keys at a time, and its timers count in the memory of the key index.":
    ["expire keys"],
  "It searches the key index for a fixed number of partitions at a time, and keeps a bounded list of tombstones.":
    ["begin requested erasures"],
  "It reads a megabyte at a time, in turn with the other reads of backlogs, and keeps a bounded set of ranges.":
    ["skip the tombstones of queues", "divide consumer groups after a split"],
  "It reads the last record of one segment at a time, and keeps a sum for each consumer group.": [
    "find what holds a full disk",
  ],
  "It compares fingerprints, a hash, or the records of a limited range of offsets.": [
    "compare replicas with their leaders",
    "compare the outcomes of replicas",
    "compare the cluster metadata",
  ],
  "It writes checkpoints and copies entries in small batches, as the reclamation of the journal does.":
    ["purge the journal"],
  "It looks at the names or sizes of files, and reads no records.": [
    "check the data directory",
    "check diverged replicas",
    "measure the disk",
    "report a full or freed disk",
  ],
  "It only decides. The copies that follow have their own budget, and a replica is opened as at a start.":
    ["create and delete replicas", "replace corrupt replicas", "recover after a power failure"],
  "It looks at the servers, topics and replicas in memory, whose numbers are limited, and sends small messages.":
    [
      "check connections",
      "check for overdue maintenance",
      "check replicas that are behind",
      "announce reads by key",
      "move leaders without a key index",
      "forget missing Kafka topics",
      "check for leaders",
      "create the cluster",
      "split partitions",
      "finish splits",
      "change the members of Raft groups",
      "place replicas",
      "announce replication factors",
      "repair placements",
      "move leaders off an unfit server",
      "balance leaders",
      "check the feature level",
      "announce the address",
      "announce the Kafka address",
      "announce the external address",
      "announce the default retention",
    ],
};
