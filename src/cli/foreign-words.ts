/*
 * The words of kcat, the NATS CLI, Kafka's console tools and ordinary servers, with ours. They are used only in error
 * messages, and are never accepted as aliases.
 */

/**
 * A row applies to the commands that have the flag or argument with which `ours` begins, and the first such row counts.
 * `advice` replaces "Use ..." where no flag is needed.
 */
type FlagRow = readonly [theirs: string, ours: string, advice?: string];

export const FOREIGN_FLAGS: readonly FlagRow[] = [
  ["-p -a -l --port --host --bind --addr --address --http-port", "--listen HOST:PORT"],
  ["-d --dir --data --path --store-dir --log-dir --log-dirs", "--data-dir DIR"],
  ["-c --conf", "--config FILE"],
  ["-D --verbose --debug", "--log-level debug"],
  ["--cert --tlscert", "--tls-cert FILE"],
  ["--key --tlskey", "--tls-key FILE"],
  ["--cluster --routes --peers --seeds", "--join HOST:PORT,..."],
  ["-b -s --bootstrap-server --broker-list --broker --brokers", "--server HOST:PORT"],
  ["--host --port --url --addr --address", "--server HOST:PORT"],
  ["--token --password --creds", "--token-file FILE"],
  ["--cert --tlscert --tls-cert", "--client-cert FILE"],
  ["--tlskey --tls-key", "--client-key FILE"],
  ["-t", "--topic TOPIC"],
  ["-t --topic --stream --subject", "TOPIC"],
  ["-t --topic --stream --name", "NAME"],
  ["-G -g --group --queue --consumer", "GROUP"],
  ["-G -g --queue --consumer --durable --group-id", "--group GROUP"],
  ["-l --file", "FILE"],
  ["--value --data --body --payload", "--message TEXT"],
  ["-K --property", "--key-separator TEXT"],
  ["-Z --tombstone", "--delete"],
  ["-p", "--partition N"],
  ["-p", "--partitions N"],
  ["-o --from --start --start-sequence --to-offset", "--offset start|end|N|-N"],
  ["--from-beginning --all --earliest --to-earliest", "--offset start"],
  ["--new", "--follow", "Use --offset end --follow"],
  ["--latest --to-latest", "--offset end"],
  ["--last --tail", "--follow", "Use --offset -N for the last N records"],
  ["--since --to-datetime", "--offset @TIME", "Use --offset with a time, such as -1h"],
  ["-c --limit --max-messages --num", "--count COUNT"],
  ["--watch --wait --live", "--follow"],
  ["-e --exit", "--follow", "Omit it: without --follow, the command exits after the last record"],
  ["-C -q -u --raw", "--follow", "Omit it: the command prints only the records"],
  ["-P", "--message", "Omit it: the command always appends"],
  ["--count", "--message", "Repeat --message, or pass one line for each record"],
  ["-J -j --json --output", "--format json"],
  ["-K --property --formatter", "--format '%k %v\\n'"],
  ["--format", "--input FORMAT"],
  ["-J -j --json --format", "--output json"],
  ["-r --replicas", "--replication-factor N"],
  ["--max-age --ttl --retention-ms", "--retention-age DURATION"],
  ["--max-bytes", "--retention-bytes SIZE"],
  ["--max-msg-size --max-message-bytes", "--max-record-bytes SIZE"],
  ["--compact --compacted --cleanup-policy", "--compaction on"],
  ["--config", "--retention-age", "Each setting has its own flag, such as --retention-age 7d"],
  ["--subjects", "--retention-age", "Omit it, and give each record a key with produce --key"],
  ["--if-not-exists", "--retention-age", "Omit it: exit code 4 means that the topic exists"],
  ["--max-deliver", "--max-attempts N"],
  ["-f -y --force --execute", "--yes"],
  ["-v -V", "--version"],
];

type WordRow = readonly [theirs: string, ours: string];

/** First words, and the flags with which kcat selects its mode. */
export const FOREIGN_COMMANDS: readonly WordRow[] = [
  ["start run up server daemon", "serve"],
  ["-P pub publish send write append put producer", "produce TOPIC"],
  ["-G", "consume TOPIC --group GROUP"],
  ["-C read cat fetch", "consume TOPIC"],
  ["sub subscribe tail watch", "consume TOPIC --follow"],
  ["-L ls list topics streams", "topic list"],
  ["create add", "topic create NAME"],
  ["status info", "cluster status"],
  ["kv get", "latest TOPIC --key KEY"],
];

/** First words that take a subcommand. */
export const FOREIGN_NOUNS: readonly WordRow[] = [
  ["topics stream streams str", "topic"],
  ["groups consumer consumers consumer-group consumer-groups", "group"],
  ["queues", "queue"],
  ["server", "cluster"],
];

/** Subcommands. A row applies if the noun has ours. */
export const FOREIGN_VERBS: readonly WordRow[] = [
  ["add new", "create"],
  ["ls report", "list"],
  ["ls list", "servers"],
  ["info describe show", "get"],
  ["info describe report check", "status"],
  ["alter edit set", "update"],
  ["rm del remove drop", "delete"],
  ["purge truncate", "trim"],
  ["reset reset-offsets seek", "move"],
];

const CONSOLE = 'Run "proglog serve", and open its console at http://127.0.0.1:8400/';

/** First words for something that is not a command. */
export const NON_COMMANDS: readonly WordRow[] = [
  ["console ui web dashboard", CONSOLE],
  ["stop shutdown", "To stop a server, press Ctrl-C or send it SIGTERM"],
];

/** The rows of a table that have this word among theirs. */
export function rowsFor<Row extends FlagRow>(table: readonly Row[], word: string): Row[] {
  return table.filter(([theirs]) => theirs.split(" ").includes(word));
}
