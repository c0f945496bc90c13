import { signal } from "@preact/signals";
import { useState } from "preact/hooks";
import { Confirmation, Form } from "./parts.tsx";
import { messageOf } from "./session.ts";
import { type Setting, withSettingNames, wordsOf } from "./settings.ts";

const POSSIBLE_LOSS = "Records that the new settings do not keep are removed permanently.";

/** The unsaved texts by their subjects, which outlast a visit to another page. */
const drafts = signal<ReadonlyMap<string, ReadonlyMap<string, string>>>(new Map());

/** Edits settings. Only those that were changed are sent, so that the changes of others are kept. */
export function SettingsForm(props: {
  /** Identifies the topic or the group. */
  readonly subject: string;
  readonly all: readonly Setting[];
  /** Gets texts by the names of settings. An empty one restores the default. */
  readonly onSave: (edits: ReadonlyMap<string, string>) => Promise<void>;
  /** Says what the edits would remove, if anything. The form then asks before it saves them. */
  readonly lossOf?: (edits: ReadonlyMap<string, string>) => Promise<string | undefined>;
}) {
  const typed = drafts.value.get(props.subject) ?? new Map<string, string>();
  const setTyped = (texts: ReadonlyMap<string, string>) => {
    drafts.value = new Map(drafts.value).set(props.subject, texts);
  };
  const [state, setState] = useState<"confirming" | "saved">();
  const [loss, setLoss] = useState<string>();
  const { all } = props;
  const changed = all.filter(({ name, own }) => (typed.get(name)?.trim() ?? own) !== own);
  const edits = new Map(changed.map(({ name }) => [name, typed.get(name) ?? ""]));
  const save = async () => {
    await props.onSave(edits).catch((thrown) => {
      throw new RangeError(withSettingNames(messageOf(thrown), all), { cause: thrown });
    });
    setTyped(new Map());
    setState("saved");
  };
  const send = async () => {
    const mayRemove = changed.some(({ definition }) => definition.canRemoveRecords);
    const found = (await props.lossOf?.(edits)) ?? (mayRemove ? POSSIBLE_LOSS : undefined);
    if (found === undefined) return await save();
    setLoss(found);
    setState("confirming");
  };
  const edit = (name: string, text: string) => {
    setState(undefined);
    setTyped(new Map(drafts.value.get(props.subject)).set(name, text));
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
        {changed.length > 0 && (
          <p>
            Not saved: {changed.map(({ name }) => name).join(", ")}.{" "}
            <button type="button" class="quiet" onClick={() => setTyped(new Map())}>
              Discard
            </button>
          </p>
        )}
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
                <code>{name}</code> from <b>{effective}</b> to{" "}
                <b>{typed.get(name)?.trim() || "the default"}</b>
              </li>
            ))}
          </ul>
          <p>{loss}</p>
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
  const { name, definition, own, effective } = props.setting;
  const usual = own === "" ? effective : definition.unsetWord;
  const fallback = usual === undefined ? "default" : `${usual} (default)`;
  const choices = definition.isFixed ? undefined : definition.choices;
  const words = definition.kind === "switch" ? wordsOf(definition) : choices;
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
          {definition.hint}
        </p>
      </div>
      {words ? (
        <select {...shared}>
          <option value="">{fallback}</option>
          {words.map((word) => (
            <option key={word} value={word}>
              {word}
            </option>
          ))}
        </select>
      ) : (
        <input
          {...shared}
          placeholder={fallback}
          disabled={definition.isFixed === true}
          autocomplete="off"
        />
      )}
    </div>
  );
}
