import { create } from "@bufbuild/protobuf";
import { CommandError, EXIT } from "../../base/command-errors.ts";
import { ABORT_WARNING, describeUnreached } from "../../base/transaction-texts.ts";
import { visibleLine } from "../../base/visible-text.ts";
import {
  OpenTransactionSchema,
  TransactionListSchema,
} from "../../gen/proglog/v1/transaction_service_pb.ts";
import { type Command, flag, OUTPUT_FLAG, YES_FLAG } from "../command.ts";
import { addressOf, readPartition } from "../partitions.ts";
import { plural, protoLines } from "../results.ts";
import { serverCommand } from "../server-connection.ts";
import { transactionTable } from "../status/transaction-reports.ts";

/** The server lowers this to its own limit. */
const ALL = { maxTransactions: 2 ** 31 - 1 };

const DELETION_WARNING =
  "All transactional IDs are forgotten, and all open Kafka transactions are aborted. A transaction that was being committed may remain committed in only some of its partitions.";

export const TRANSACTION_COMMANDS: readonly Command[] = [
  serverCommand({
    words: ["transaction", "list"],
    aliases: ["ls"],
    summary: "List open transactions, the oldest first.",
    examples: {
      "proglog transaction list": "List the open transactions of all topics.",
      "proglog transaction list orders": "Show what holds up the readers of one topic.",
    },
    arguments: [
      {
        name: "TOPIC",
        help: "Name of a topic or partition. Without it, the command needs the monitor permission.",
        isOptional: true,
      },
    ],
    flags: [OUTPUT_FLAG],
    details: [
      "A transaction has one row for each of its partitions. HELD BACK counts the records from its first offset on, including those of other writers.",
      "If a partition cannot be reached, the command lists the others and then fails.",
    ],
    async call({ transactions }, input, context) {
      const topic = input.optionalArgument("TOPIC");
      const { list = create(TransactionListSchema) } = await (topic !== undefined
        ? transactions.listTransactions({ topic, ...ALL })
        : transactions.listClusterTransactions(ALL));
      context.print(
        protoLines(OpenTransactionSchema, list.transactions),
        transactionTable(list.transactions),
      );
      if (list.omittedTransactions > 0)
        context.say(`The list omits ${plural(list.omittedTransactions, "more row")}`);
      const unreached = describeUnreached(list);
      if (unreached !== undefined)
        throw new CommandError(unreached, { exitCode: EXIT.unavailable });
    },
  }),
  serverCommand({
    words: ["transaction", "abort"],
    summary: "Abort an open transaction of a Kafka producer.",
    examples: {
      "proglog transaction abort orders 17:1798443561000000":
        "Abort the transaction, after confirmation.",
      "proglog transaction abort events~3 17:1798443561000000 --yes":
        "Abort one that is open in partition 3, without a prompt.",
    },
    arguments: [
      { name: "TOPIC", help: "A topic or partition in which it is open." },
      { name: "TRANSACTION", help: "The transaction, as `proglog transaction list` shows it." },
    ],
    flags: [flag("--partition N", "A partition in which the transaction is open."), YES_FLAG],
    details: [
      ABORT_WARNING,
      "A transaction cannot be aborted once its commit is decided. The server ends native transactions by itself.",
    ],
    async call(server, input, context) {
      const named = readPartition(input, input.argument("TOPIC"));
      const topic = await addressOf(server, named.topic, named.partition);
      const transaction = input.argument("TRANSACTION");
      if (!input.has("yes")) context.say(ABORT_WARNING);
      await context.confirm(`Abort transaction ${visibleLine(transaction)}`, input.has("yes"));
      await server.transactions.abortTransaction({ topic, transaction });
      context.say(`Aborted transaction ${transaction}`);
    },
  }),
  serverCommand({
    words: ["transaction", "delete-id"],
    summary: "Delete a transactional ID, so that another caller can use it.",
    examples: {
      "proglog transaction delete-id billing-1": "Delete the ID, after confirmation.",
      "proglog transaction delete-id billing-1 --yes": "Delete it without a prompt.",
    },
    arguments: [{ name: "ID", help: "The `transactional.id` of a Kafka producer." }],
    flags: [YES_FLAG],
    details: [
      "The ID must have no open transaction. A producer that still uses it must be restarted.",
    ],
    async call({ transactions }, input, context) {
      const transactionalId = input.argument("ID");
      const title = `transactional ID ${visibleLine(transactionalId)}`;
      await context.confirm(`Delete ${title}`, input.has("yes"));
      await transactions.deleteTransactionalId({ transactionalId });
      context.say(`Deleted ${title}`);
    },
  }),
  serverCommand({
    words: ["transaction", "delete-coordinator"],
    summary: "Delete a coordinator that has permanently lost its quorum.",
    examples: {
      "proglog transaction delete-coordinator": "Delete _proglog_transactions, after confirmation.",
      "proglog transaction delete-coordinator --yes": "Delete it without a prompt.",
    },
    flags: [YES_FLAG],
    details: [
      DELETION_WARNING,
      "The command fails while the coordinator has a leader. The next transactional producer creates a new one.",
    ],
    async call({ transactions }, input, context) {
      if (!input.has("yes")) context.say(DELETION_WARNING);
      await context.confirm("Delete the coordinator of Kafka's transactions", input.has("yes"));
      await transactions.deleteCoordinator({});
      context.say("Deleted the coordinator. Restart Kafka's transactional producers");
    },
  }),
];
