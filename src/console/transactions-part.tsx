import { durationMs } from "@bufbuild/protobuf/wkt";
import { useState } from "preact/hooks";
import { ABORT_WARNING, describeUnreached } from "../base/transaction-texts.ts";
import type { OpenTransaction } from "../gen/proglog/v1/transaction_service_pb.ts";
import { placeOf, usePolled } from "./hooks.ts";
import { Confirmation, Failure, Table } from "./parts.tsx";
import { PollFailure } from "./poll-failure.tsx";
import { transactions } from "./session.ts";
import { age, countOf, countRecords, visible } from "./text.ts";

const LIST_MS = 2_000;
const WARNING_MS = 5_000;
/** Younger transactions are a part of normal work. */
const NOTABLE_MS = 30_000;

const HIDDEN = "(hidden)";
const COLUMNS = ["Transactional ID", "Owner", "Partition", "Age", "Holds back", "Actions"];

/** The open transactions of a topic. */
export function TransactionsPart({ topic }: { readonly topic: string }) {
  const [chosen, setChosen] = useState<OpenTransaction>();
  const polled = usePolled(
    (signal) => transactions.listTransactions({ topic }, { signal }),
    LIST_MS,
    topic,
  );
  const { value, error, refresh } = polled;
  const list = value?.list;
  if (list === undefined) return <Failure text={error} />;
  const unreached = describeUnreached(list);
  return (
    <section aria-label="Transactions">
      <PollFailure of={polled} />
      {unreached !== undefined && <p class="warning">{unreached}.</p>}
      {list.transactions.length > 0 ? (
        <Table columns={COLUMNS} isText>
          {list.transactions.map((open) => (
            <Row
              key={`${open.topic} ${open.transaction}`}
              open={open}
              onAbort={() => setChosen(open)}
            />
          ))}
        </Table>
      ) : (
        (unreached ?? error) === undefined && <p class="soft">No transaction is open.</p>
      )}
      {list.omittedTransactions > 0 && (
        <p class="soft note">The list omits {countOf(list.omittedTransactions, "more row")}.</p>
      )}
      {chosen !== undefined && (
        <Confirmation
          title="Abort the transaction"
          action="Abort"
          onConfirm={() =>
            transactions
              .abortTransaction({ topic: chosen.topic, transaction: chosen.transaction })
              .then(refresh)
          }
          onClose={() => setChosen(undefined)}
        >
          <p class="word">{describe(chosen)}</p>
          <p class="warning">{ABORT_WARNING}</p>
        </Confirmation>
      )}
    </section>
  );
}

function Row({ open, onAbort }: { readonly open: OpenTransaction; readonly onAbort: () => void }) {
  return (
    <tr>
      <td class="word">
        {open.native
          ? `(native, coordinated by ${open.coordinator ?? "another topic"})`
          : visible(open.transactionalId ?? HIDDEN)}
      </td>
      <td class="word">{visible(open.owner ?? HIDDEN)}</td>
      <td class="word">{open.topic}</td>
      <td>{age(ageMsOf(open))}</td>
      <td>{heldBackBy(open)}</td>
      <td>
        {!open.native && (
          <button type="button" class="danger" onClick={onAbort}>
            Abort…
          </button>
        )}
      </td>
    </tr>
  );
}

/** Explains why the readers of a topic get no new records, if an old transaction is the cause. */
export function TransactionWarning({ topic }: { readonly topic: string }) {
  const { value, error } = usePolled(
    (signal) => transactions.listTransactions({ topic, maxTransactions: 1 }, { signal }),
    WARNING_MS,
    topic,
  );
  const oldest = value?.list?.transactions[0];
  if (error !== undefined || oldest === undefined || ageMsOf(oldest) < NOTABLE_MS) return null;
  return (
    <p class="warning">
      {describe(oldest)}{" "}
      <a href={placeOf("topics", topic, "transactions")}>Show the transactions</a>
    </p>
  );
}

function describe(open: OpenTransaction): string {
  const { owner, topic, transactionalId } = open;
  const who = `${owner ? ` of ${owner}` : ""}${transactionalId ? ` with the ID "${transactionalId}"` : ""}`;
  return `A transaction${visible(who)} has been open in ${topic} for ${age(ageMsOf(open))}, and holds back ${heldBackBy(open)}.`;
}

function heldBackBy({ firstOffset, heldBackRecords }: OpenTransaction): string {
  if (firstOffset === undefined) return "the offset of a Kafka group";
  return `${countRecords(Number(heldBackRecords))} from offset ${firstOffset}`;
}

function ageMsOf(open: OpenTransaction): number {
  return open.age === undefined ? 0 : durationMs(open.age);
}
