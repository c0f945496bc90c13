import { useState } from "preact/hooks";
import { Confirmation, Form } from "./parts.tsx";
import type { Setting } from "./settings.ts";

/** What each setting does, in the order of the page. */
const HELP: Readonly<Record<string, string>> = {
  partitions:
    "Number of partitions. It cannot be changed. The other settings apply to each partition.",
  partitioning: "Whether the key or the client selects a record's partition. It cannot be changed.",
  "retention-age": "Remove records older than this. 0 keeps them for ever.",
  "retention-bytes": "Remove the oldest records beyond this size on disk. 0 means no limit.",
  "replication-factor": "Number of servers that store the topic.",
  "max-record-bytes": "Maximum size of a record.",
  "max-delay": "Longest delay that an append may ask for.",
  "deduplication-window": "How long a repeated record ID appends nothing.",
  "stamp-writer": "Store the authenticated writer on each record.",
  compaction: "Keep only the latest record of each key.",
  "compaction-min-lag": "Minimum age of a record before it can be compacted.",
  "compaction-max-lag": "Maximum time before a record is compacted. 0 means no limit.",
  "deletion-retention": "How long tombstones remain readable.",
  "conflict-window-records": "How many recent records a conditional append can check.",
  "max-segment-bytes": "Size at which a segment is closed.",
  "max-segment-records": "Number of records at which a segment is closed.",
  order: "Delivery order. It cannot be changed after the group is created.",
  lease: "How long a member has to acknowledge the records that it receives.",
  "max-attempts": "Failed attempts after which a record becomes a dead letter.",
  "retry-delay": "Delay before the first retry. It doubles after each further failure.",
  "continue-past-aside": "Deliver a key's later records although one of them is a dead letter.",
  "holds-retention": "Keep records from retention until this group has processed them.",
  "max-open-records": "Maximum number of records in flight or awaiting a retry.",
  "max-aside-records": "Maximum number of dead letters. The group stops at this limit.",
  "max-keys-behind": "Maximum number of blocked keys.",
};

/** These are set at creation. */
const FIXED = ["partitions", "partitioning", "order"];

/** A slip in these settings loses records, so a change must be confirmed. */
const REMOVING = ["retention-age", "retention-bytes", "compaction", "holds-retention"];

/** Edits settings. Only those that were changed are sent, so that the changes of others are kept. */
export function SettingsForm(props: {
  readonly all: readonly Setting[];
  /** Gets texts by the names of settings. An empty one restores the default. */
  readonly onSave: (edits: ReadonlyMap<string, string>) => Promise<void>;
}) {
  const [typed, setTyped] = useState<ReadonlyMap<string, string>>(new Map());
  const [state, setState] = useState<"confirming" | "saved">();
  const names = Object.keys(HELP);
  const all = props.all.toSorted(
    (one, other) => names.indexOf(one.name) - names.indexOf(other.name),
  );
  const changed = all.filter(({ name, own }) => (typed.get(name)?.trim() ?? own) !== own);
  const save = async () => {
    await props.onSave(new Map(changed.map(({ name }) => [name, typed.get(name) ?? ""])));
    setTyped(new Map());
    setState("saved");
  };
  const send = async () => {
    if (changed.some(({ name }) => REMOVING.includes(name))) setState("confirming");
    else await save();
  };
  const edit = (name: string, text: string) => {
    setState(undefined);
    setTyped((before) => new Map(before).set(name, text));
  };
  return (
    <section class="card settings" aria-label="Settings">
      <p class="soft">
        Write durations as <code>30s</code>, <code>12h</code> or <code>7d</code>, and sizes as{" "}
        <code>64MiB</code>. An empty field uses the default.
      </p>
      <Form action="Save changes" isDisabled={changed.length === 0} onSend={send}>
        {all.map((setting) => (
          <Field
            key={setting.name}
            setting={setting}
            text={typed.get(setting.name) ?? setting.own}
            onEdit={(text) => edit(setting.name, text)}
          />
        ))}
        <p role="status" class="good">
          {state === "saved" && "The settings were saved."}
        </p>
      </Form>
      {state === "confirming" && (
        <Confirmation
          title="Save these changes?"
          action="Save"
          onConfirm={save}
          onClose={() => setState((now) => (now === "confirming" ? undefined : now))}
        >
          <ul>
            {changed.map(({ name, effective }) => (
              <li key={name}>
                <code>{name}</code> from {effective} to {typed.get(name)?.trim() || "the default"}
              </li>
            ))}
          </ul>
          <p>Records that the new settings do not keep are removed permanently.</p>
        </Confirmation>
      )}
    </section>
  );
}

function Field(props: {
  readonly setting: Setting;
  readonly text: string;
  readonly onEdit: (text: string) => void;
}) {
  const { name, kind, own, effective } = props.setting;
  const fallback = own === "" ? `${effective} (default)` : "default";
  const shared = {
    id: `setting-${name}`,
    "aria-describedby": `help-${name}`,
    value: props.text,
    onInput: (event: { currentTarget: { value: string } }) =>
      props.onEdit(event.currentTarget.value),
  };
  return (
    <div class="setting">
      <div>
        <label for={shared.id}>{name}</label>
        <p id={`help-${name}`} class="soft">
          {HELP[name]}
        </p>
      </div>
      {kind === "switch" ? (
        <select {...shared}>
          <option value="">{fallback}</option>
          <option value="on">on</option>
          <option value="off">off</option>
        </select>
      ) : (
        <input
          {...shared}
          placeholder={fallback}
          disabled={FIXED.includes(name)}
          autocomplete="off"
        />
      )}
    </div>
  );
}
