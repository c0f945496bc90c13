/** A test of the previous release that the current version must fail, because users gain by a change. */
export interface Exception {
  /** The test's file, in that release. */
  readonly file: string;
  /** Its name. That of a scenario omits the language. */
  readonly name: string;
  /** How it fails. */
  readonly error: RegExp;
  /** The bold beginning of the changelog's upgrade note that tells users what to change. */
  readonly upgradeNote: string;
}

export const SCENARIOS_FILE = "test/system/clients/scenarios.test.ts";

/** By upgrade note, file and name. */
const ERRORS: Record<string, Record<string, Record<string, RegExp>>> = {
  "A rolling upgrade needs a finalized 0.21.0.": {
    "test/cli/compressed-backups.test.ts": {
      "are restored at feature level 12 once the setting is reset": /requires feature level 13/,
    },
  },
  "New consumer groups hold retention, and retry for a day.": {
    [SCENARIOS_FILE]: {
      "failing jobs: createQueue applies its options, and names the commands for a queue that differs":
        /Step .*getGroup.*released/s,
      "failing jobs: without a grace, a job that cannot be decoded does not use all of its attempts":
        /Step .*listDeadLetters/s,
    },
    "test/cli/queues.test.ts": {
      "--retry-for sets the attempts from the delay that is in effect": /Retries last 24h/,
    },
    "test/cli/setting-risks.test.ts": {
      "every command that exposes a queue to retention warns of it": /Retries last 24h/,
      "a server's default retention counts too": /Retries last 24h/,
      "retries that nobody has chosen are reported until somebody does": /Retries last 24h/,
      "doctor lists a paused group after the risky settings of all groups": /- +'retries'/,
    },
  },
  "Commands ask before they remove or skip records.": {
    "test/cli/backup.test.ts": {
      "manage is enough for a verified restore, which warns if retention will remove some records":
        /Add --yes to confirm/,
    },
    "test/cli/key-prefixes.test.ts": {
      "a tombstone that leaves the history says so, and names a command that erases only it":
        /Add --yes to confirm/,
      "turning compaction on says that every key loses its history, if there are records":
        /Add --yes to confirm/,
    },
    "test/cli/operations-recipes.test.ts": {
      compaction: /Add --yes to confirm/,
    },
    "test/cli/partition-outage.test.ts": {
      "commands name a partition without a leader, and doctor finds the changes that it has missed":
        /the settings of partition 1/,
    },
    "test/cli/remedies.test.ts": {
      "retention removes restored records": /No remedy "keepRecords"/,
    },
  },
  "An empty `--key-prefix` or `--server` is refused.": {
    "test/cli/key-prefixes.test.ts": {
      "consume reads a prefix of topic one from any place, in both directions":
        /the prefix is empty/,
      "latest lists the keys of topic one, most recent first and without deleted ones":
        /the prefix is empty/,
      "consume reads a prefix of topic many from any place, in both directions":
        /the prefix is empty/,
      "latest lists the keys of topic many, most recent first and without deleted ones":
        /the prefix is empty/,
    },
  },
  "`produce` checks a file before it appends.": {
    "test/cli/streams.test.ts": {
      "compressed input appends nothing, and pretty-printed JSON gets a warning":
        /deep-equal.*- +3/s,
    },
    "test/cli/topic-recipes.test.ts": {
      "a load continues after a record that is too large": /deep-equal.*- +'1',/s,
    },
  },
  "`archive verify` reads every record.": {
    "test/cli/archive-verify.test.ts": {
      "archive verify reports damaged objects and missing topics, and a backup repairs them":
        /\+ +'orders damaged'/,
    },
    "test/cli/remedies.test.ts": {
      "a damaged part": /checksum mismatch/,
    },
  },
  "A topic that is restored under another name has no retention.": {
    "test/cli/backup.test.ts": {
      "a restore names topics whose records are too old to stay": /All records of topic short-2/,
    },
  },
  "Grants name their topics.": {
    "test/cli/backup-directory.test.ts": {
      "the survivor of three killed servers is restored with offsets, settings, groups and tokens":
        /without a topic/,
    },
    "test/cli/cluster-proof.test.ts": {
      "a running cluster gets a secret server by server, and serves all the time":
        /without a topic/,
    },
    "test/cli/restore-access.test.ts": {
      "a backup that saves no list is restored with a warning: a consumer": /without a topic/,
    },
  },
  "An open server checks host names, and marks no stream as public.": {
    "test/cli/e2e/serve.test.ts": {
      "a call that is in flight when it is told to stop is answered, and what it wrote stays":
        /Cannot serve a request for host/,
    },
  },
  "Clients need a server of 0.21.0 or later.": {
    "test/cli/cluster.test.ts": {
      "status --check says by its exit code whether the next server may be restarted": /0 !== 4/,
      "status --check names the topics that a restart stops, and refuses it from three servers on":
        /0 !== 4/,
    },
    "test/cli/compressed-backups.test.ts": {
      "have nothing that an older program cannot read, unless it asks": /compression: 1/,
    },
    "test/cli/key-prefixes.test.ts": {
      "a server that ignores the prefix is not believed": /ListKeys is not implemented/,
    },
    "test/cli/keys.test.ts": {
      "a server that ignores the key is not believed": /GetLatest is not implemented/,
    },
  },
  "Every key prefix is indexed, and `PREFIX_NOT_INDEXED` is gone.": {
    [SCENARIOS_FILE]: {
      "a grant on keys allows its prefix in a topic, and no shorter one": /PREFIX_NOT_INDEXED/,
      "a grant on keys allows its prefix in a partitioned topic, and no shorter one":
        /PREFIX_NOT_INDEXED/,
    },
    "test/cli/key-prefixes.test.ts": {
      "narrow permissions are enough to delete, read and list": /0 !== 4/,
    },
  },
  "Record IDs hold for their whole window.": {
    "test/cli/many-ids.test.ts": {
      "produce warns if its input has more IDs than a partition remembers": /false !== true/,
    },
  },
  "Conflicts are retried only until the client's timeout,": {
    [SCENARIOS_FILE]: {
      "transactions: the timeout ends the retries behind an open transaction, but not those under contention":
        /Step .*busy/s,
    },
  },
  "Logs name a dead letter by its job ID.": {
    "test/cli/webhooks.test.ts": {
      "a worker explains a pause, a blocked key and a full group, and outlasts them (partitions: 1)":
        /blocks its key/,
      "a worker explains a pause, a blocked key and a full group, and outlasts them (partitions: 2)":
        /blocks its key/,
    },
    [SCENARIOS_FILE]: {
      "failing jobs: the log names the key that a dead letter blocks, and the remedy":
        /Step .*logs.*blocks/s,
    },
  },
  "Deprecated names are removed.": {
    [SCENARIOS_FILE]: {
      "jobs: a record that awaits a retry is listed, run at once and canceled": /Step .*retryNow/s,
    },
    "test/cli/e2e/compaction.test.ts": {
      "old values and deleted keys go, and a reader that has missed a deletion is told":
        /Unknown flag --deletion-retention/,
      // It reads the files of the previous test.
      "the offline tools read compacted files": /EISDIR/,
    },
    "test/cli/e2e/serve.test.ts": {
      "says once that it listens, in a plain line, whatever the log's format":
        /"text" is not a valid choice/,
    },
    "test/cli/groups.test.ts": {
      "a command runs for each record, and one that fails keeps its key waiting until it is set aside":
        /Unknown command/,
      "retry and skip say how many of the offsets are not set aside": /2 !== 0/,
      "what cannot be meant is refused before anything is called": /Unknown command/,
      "dead letters and tombstones can be named by their usual terms": /max-aside-records/,
      "a setting has both names in --reset, and messages repeat the name that was given":
        /undefined !== '2h'/,
      "a group on a partitioned topic is consumed, shown, moved and repaired as one":
        /Unknown command/,
    },
    "test/cli/job-identity.test.ts": {
      "the CLI, commands and webhooks show the identity of a delayed job in every state":
        /Unknown command/,
    },
    "test/cli/queue-advice.test.ts": {
      "a queue can be given the options of queue create, and be deleted":
        /Unknown flag --continue-past-aside/,
      "a flag or a subcommand of a related command leads to that command": /Unknown command/,
    },
    "test/cli/queues.test.ts": {
      "failed jobs show their time and worker, and can be canceled or run at once":
        /Unknown command/,
      "a command that exceeds its time limit fails": /Unknown command/,
      "more dead letters can be skipped than one request holds": /Unknown command/,
    },
  },
};

export const EXCEPTIONS: readonly Exception[] = Object.entries(ERRORS).flatMap(
  ([upgradeNote, files]) =>
    Object.entries(files).flatMap(([file, tests]) =>
      Object.entries(tests).map(([name, error]) => ({ file, name, error, upgradeNote })),
    ),
);
