import type { ComponentChildren } from "preact";
import { useId, useState } from "preact/hooks";
import type { Notation, Notations } from "./notations.ts";
import { Choice, Failure } from "./parts.tsx";
import { named } from "./settings.ts";

interface Entry<T> {
  readonly notation: string;
  readonly text: string;
  /** What the text stands for, as long as it has not been edited. */
  readonly content?: T;
}

/** The key, the value or the headers of a record in a form. */
export interface RecordField<T> {
  readonly notations: Notations<T>;
  readonly entry: Entry<T>;
  readonly error: string | undefined;
  /** Returns the very content that the field began with, unless it was edited. @throws {RangeError} */
  read(): T;
  edit(text: string): void;
  /** Shows the same content in another notation, if that can represent it. */
  convert(notation: string): void;
}

/** @param what names the field in errors @param first chooses the notation for `original` */
export function useRecordField<T>(
  what: string,
  notations: Notations<T>,
  original: T,
  first: (content: T, notations: Notations<T>) => string,
): RecordField<T> {
  const notationNamed = (name: string) => notations[name] as Notation<T>;
  const [error, setError] = useState<string>();
  const [entry, setEntry] = useState<Entry<T>>(() => {
    const notation = first(original, notations);
    return { notation, text: notationNamed(notation).print(original) ?? "", content: original };
  });
  const read = () =>
    entry.content ?? named(what, () => notationNamed(entry.notation).parse(entry.text));
  const convert = (notation: string) => {
    try {
      const content = read();
      const text = notationNamed(notation).print(content);
      if (text === undefined)
        throw new RangeError(`Cannot edit ${what} as plain text without changing bytes.`);
      setEntry({ notation, text, content });
      setError(undefined);
    } catch (thrown) {
      // A new object, so that the choice is drawn again with the former notation.
      setEntry({ ...entry });
      setError((thrown as RangeError).message);
    }
  };
  const edit = (text: string) => {
    setEntry({ notation: entry.notation, text });
    setError(undefined);
  };
  return { notations, entry, error, read, edit, convert };
}

/** @param props.rows absent for a field of one line @param props.children the label */
export function RecordInput<T>(props: {
  readonly field: RecordField<T>;
  readonly name: string;
  readonly rows?: number;
  readonly children: ComponentChildren;
}) {
  const { field, name, rows } = props;
  const id = useId();
  const titles = Object.entries(field.notations).map(([notation, { title }]) => [notation, title]);
  const shared = {
    id,
    name,
    value: field.entry.text,
    spellcheck: false,
    onInput: (event: { currentTarget: { value: string } }) => field.edit(event.currentTarget.value),
  };
  // The input precedes its notations, so that a dialog puts the focus there.
  return (
    <div class="record-field">
      <label for={id}>{props.children}</label>
      {rows === undefined ? (
        <input {...shared} autocomplete="off" />
      ) : (
        <textarea {...shared} rows={rows} />
      )}
      <Choice
        label={`Notation of the ${name}`}
        all={Object.fromEntries(titles)}
        chosen={field.entry.notation}
        onChoose={field.convert}
      />
      {field.entry.notation === "escaped" && (
        <p class="soft">
          Write <code>\xff</code> for a byte, <code>\r</code>, <code>\n</code> or <code>\t</code>{" "}
          for a control character, and <code>\\</code> for a backslash.
        </p>
      )}
      <Failure text={field.error} />
    </div>
  );
}
