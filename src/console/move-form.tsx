import { useState } from "preact/hooks";
import { type MovePlan, printSkipped } from "../client-core/move-plans.ts";
import { Confirmation, Form, PartitionField } from "./parts.tsx";

/** Asks for the new position of a consumer group of either kind, and for a confirmation if the move skips records. */
export function MoveForm<Result>(props: {
  readonly action: string;
  /** It is 0 if the form has no field for a partition. */
  readonly partitionCount: number;
  /** What a move skips, in the singular. */
  readonly noun: string;
  readonly plan: (fields: FormData) => Promise<MovePlan<Result>>;
  /** Returns a sentence that says where the group continues. */
  readonly describe: (result: Result, fields: FormData) => string;
  readonly onDone: () => void;
}) {
  const { action, partitionCount, noun } = props;
  const [done, setDone] = useState<string>();
  const [asked, setAsked] = useState<{ plan: MovePlan<Result>; fields: FormData }>();
  const move = async (plan: MovePlan<Result>, fields: FormData) => {
    setDone(props.describe(await plan.move(), fields));
    props.onDone();
  };
  const send = async (fields: FormData) => {
    setDone(undefined);
    const plan = await props.plan(fields);
    if (plan.skippedRecords === 0n) await move(plan, fields);
    else setAsked({ plan, fields });
  };
  const skipped = printSkipped(asked?.plan.skippedRecords, noun);
  return (
    <>
      <Form action={action} onSend={send}>
        <label>
          New position
          <input
            name="place"
            required
            placeholder="start, end, an offset, 14:30, 10m ago"
            autocomplete="off"
          />
        </label>
        {partitionCount > 0 && (
          <PartitionField partitionCount={partitionCount} none="All partitions" />
        )}
        <p role="status">{done}</p>
      </Form>
      {asked !== undefined && (
        <Confirmation
          title={`Skip ${skipped}?`}
          action={`Skip ${skipped}`}
          onConfirm={() => move(asked.plan, asked.fields)}
          onClose={() => setAsked(undefined)}
        >
          <p>
            The group would continue at{" "}
            {asked.plan.offset === undefined
              ? "the new position in each partition"
              : `offset ${asked.plan.offset}`}
            , and would not process {skipped} before it.
          </p>
        </Confirmation>
      )}
    </>
  );
}
