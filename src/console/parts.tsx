import type { ComponentChildren } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";
import type { Status } from "./group-state.ts";
import { messageOf } from "./session.ts";
import { useSubjectCheck } from "./subject.tsx";

export function Badge({ status }: { readonly status: Status | undefined }) {
  return status === undefined ? null : <span class={`badge ${status.tone}`}>{status.text}</span>;
}

/** Why something could not be shown or done. */
export function Failure({ text }: { readonly text: string | undefined }) {
  return text === undefined ? null : (
    <p class="failure" role="alert">
      {text}
    </p>
  );
}

/**
 * A window over the page, that the keyboard stays in: first in its first field. Closed by Escape, its button, or what
 * is done in it.
 */
export function Dialog(props: {
  readonly title: string;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}) {
  const element = useRef<HTMLDialogElement>(null);
  useEffect(() => {
    element.current?.showModal();
    element.current?.querySelector<HTMLElement>("input:enabled, textarea:enabled")?.focus();
  }, []);
  return (
    <dialog ref={element} onClose={props.onClose} aria-label={props.title}>
      <header>
        <h2>{props.title}</h2>
        <button
          type="button"
          class="quiet"
          aria-label="Close"
          onClick={() => element.current?.close()}
        >
          ✕
        </button>
      </header>
      {props.children}
    </dialog>
  );
}

/** A form whose fields are read when it is sent; says why that failed. */
export function Form(props: {
  readonly action: string;
  readonly onSend: (fields: FormData) => Promise<void>;
  readonly isDisabled?: boolean;
  readonly children?: ComponentChildren;
}) {
  const [error, setError] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const checkSubject = useSubjectCheck();
  const send = async (event: SubmitEvent) => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    setBusy(true);
    setError(undefined);
    try {
      await checkSubject();
      await props.onSend(fields);
    } catch (thrown) {
      setError(thrown instanceof RangeError ? thrown.message : messageOf(thrown));
    }
    setBusy(false);
  };
  return (
    <form onSubmit={(event) => void send(event)}>
      {props.children}
      <Failure text={error} />
      <button type="submit" class="main" disabled={isBusy || props.isDisabled}>
        {props.action}
      </button>
    </form>
  );
}

/** Asks before a change that cannot be undone, and closes when it is made. */
export function Confirmation(props: {
  readonly title: string;
  readonly action: string;
  readonly onConfirm: (fields: FormData) => Promise<void>;
  readonly onClose: () => void;
  readonly children: ComponentChildren;
}) {
  const { title, action, onConfirm, onClose, children } = props;
  return (
    <Dialog title={title} onClose={onClose}>
      <Form action={action} onSend={(fields) => onConfirm(fields).then(onClose)}>
        {children}
      </Form>
    </Dialog>
  );
}

/** Deletes a topic or a group after its name was entered. */
export function Deletion(props: {
  readonly kind: "topic" | "group";
  readonly name: string;
  readonly effect: string;
  readonly onDelete: () => Promise<void>;
}) {
  const { kind, name, effect, onDelete } = props;
  const [isOpen, setOpen] = useState(false);
  const confirm = async (fields: FormData) => {
    if (`${fields.get("name")}`.trim() === name) return await onDelete();
    throw new RangeError(`The name does not match this ${kind}.`);
  };
  return (
    <div class="card bar settings">
      <p class="soft gap">{effect}</p>
      <button type="button" class="danger" onClick={() => setOpen(true)}>
        Delete {kind}…
      </button>
      {isOpen && (
        <Confirmation
          title={`Delete ${name}`}
          action="Delete"
          onConfirm={confirm}
          onClose={() => setOpen(false)}
        >
          <p>{effect}</p>
          <label>
            Enter the {kind} name to confirm
            <input name="name" required autocomplete="off" />
          </label>
        </Confirmation>
      )}
    </div>
  );
}

/** The title of a page, with links to the pages above it. The children are its controls. */
export function Heading(props: {
  readonly title: string;
  readonly above?: readonly (readonly [title: string, place: string])[];
  readonly badge?: ComponentChildren;
  readonly children?: ComponentChildren;
}) {
  return (
    <div class="heading">
      {props.above !== undefined && (
        <nav aria-label="Breadcrumbs">
          {props.above.map(([title, place]) => (
            <a key={place} href={place}>
              {title}
            </a>
          ))}
        </nav>
      )}
      <div class="bar">
        <h1>{props.title}</h1>
        {props.badge}
        <span class="gap" />
        {props.children}
      </div>
    </div>
  );
}

/** Links to the parts of a page. @param props.all their labels by their names */
export function Tabs(props: {
  readonly label: string;
  readonly all: Readonly<Record<string, ComponentChildren>>;
  readonly chosen: string;
  readonly placeOf: (name: string) => string;
}) {
  return (
    <nav class="tabs" aria-label={props.label}>
      {Object.entries(props.all).map(([name, title]) => (
        <a
          key={name}
          href={props.placeOf(name)}
          {...(name === props.chosen && { "aria-current": "page" as const })}
        >
          {title}
        </a>
      ))}
    </nav>
  );
}

/** One of a few options, side by side. @param props.all their titles by their names */
export function Choice<Name extends string>(props: {
  readonly label: string;
  readonly all: Readonly<Record<Name, string>>;
  readonly chosen: Name;
  readonly onChoose: (name: Name) => void;
}) {
  const id = useId();
  return (
    <fieldset class="choice">
      <legend class="unseen">{props.label}</legend>
      {(Object.keys(props.all) as Name[]).map((name) => (
        <label key={name}>
          <input
            type="radio"
            name={id}
            checked={props.chosen === name}
            onChange={() => props.onChoose(name)}
          />
          {props.all[name]}
        </label>
      ))}
    </fieldset>
  );
}

/** Filters a list while the visitor types. */
export function SearchField(props: {
  readonly label: string;
  readonly text: string;
  readonly onInput: (text: string) => void;
}) {
  return (
    <input
      type="search"
      aria-label={props.label}
      placeholder={props.label}
      value={props.text}
      onInput={(event) => props.onInput(event.currentTarget.value)}
    />
  );
}

/** Browsers allow copying only on HTTPS and localhost. Elsewhere there is no button. */
export function CopyButton(props: { readonly text: () => string; readonly title?: string }) {
  const { text } = props;
  const [title, setTitle] = useState(props.title ?? "Copy");
  const copy = () =>
    navigator.clipboard.writeText(text()).then(
      () => setTitle("Copied"),
      () => setTitle("Not copied"),
    );
  return isSecureContext ? (
    <button type="button" onClick={() => void copy()}>
      {title}
    </button>
  ) : null;
}

/**
 * A table in which wide rows can be scrolled.
 * @param props.columns their titles; that of "Actions" is for screen readers only
 * @param props.more those that a narrow page leaves out, as it does with cells of this class
 * @param props.isText its cells have text instead of numbers, and are stacked on a narrow page
 * @param props.isScrolled it has a limited height
 */
export function Table(props: {
  readonly columns: readonly string[];
  readonly more?: readonly string[];
  readonly isText?: boolean;
  readonly isScrolled?: boolean;
  readonly children: ComponentChildren;
}) {
  const { columns, more = [], children } = props;
  return (
    <div class="wide" {...(props.isScrolled && { tabIndex: 0 })}>
      <table class={props.isText ? "texts" : ""}>
        <thead>
          <tr>
            {columns.map((name) => (
              <th key={name} scope="col" class={more.includes(name) ? "more" : ""}>
                {name === "Actions" ? <span class="unseen">{name}</span> : name}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>{children}</tbody>
      </table>
    </div>
  );
}

/** Selects one partition of a topic in a form. @param props.none what an empty field means */
export function PartitionField(props: {
  readonly partitionCount: number;
  readonly none: string;
  readonly partition?: number | undefined;
}) {
  return (
    <label>
      Partition, from 0 to {props.partitionCount - 1}
      <input
        name="partition"
        inputMode="numeric"
        placeholder={props.none}
        autocomplete="off"
        defaultValue={`${props.partition ?? ""}`}
      />
    </label>
  );
}

/** Numbers of a moment, with their names. */
export function Figures({ all }: { readonly all: readonly (readonly [string, string])[] }) {
  return (
    <dl class="figures">
      {all.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function download(name: string, content: Blob): void {
  const url = URL.createObjectURL(content);
  const link = document.createElement("a");
  link.href = url;
  link.download = name;
  link.click();
  setTimeout(() => URL.revokeObjectURL(url), 10_000);
}
