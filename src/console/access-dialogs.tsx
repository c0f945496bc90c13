import { durationFromMs } from "@bufbuild/protobuf/wkt";
import { signal } from "@preact/signals";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import { parseDuration, parseSize } from "../base/units.ts";
import { Action } from "../gen/proglog/v1/access_service_pb.ts";
import { ACTIONS, type GrantFields, grantsOf, NO_GRANT, takesKey } from "./grants.ts";
import { CopyButton, Dialog, Form } from "./parts.tsx";
import { access, enter, visitor } from "./session.ts";
import { atMost, named, parseCount } from "./settings.ts";

interface DialogProps {
  readonly onDone: () => void;
  readonly onClose: () => void;
}

const LIMITS = [
  ["callsPerSecond", "Calls per second", parseCount],
  ["recordsPerSecond", "Records per second", parseCount],
  ["bytesPerSecond", "Bytes per second", parseSize],
  ["streams", "Concurrent streams", parseCount],
] as const;

/**
 * A new secret, until its dialog is closed. It is no state of a page, because the first token closes the server, and
 * the sign-in form then replaces the page.
 */
const fresh = signal<
  { readonly name: string; readonly secret: string; readonly signsIn: boolean } | undefined
>(undefined);

export function SecretDialog() {
  if (fresh.value === undefined) return null;
  const { name, secret, signsIn } = fresh.value;
  const close = () => {
    fresh.value = undefined;
  };
  const signIn = async () => {
    await enter(secret);
    close();
  };
  return (
    <Dialog title={`Secret of ${name}`} onClose={close}>
      <p>Copy the secret now. It cannot be shown again, because the server stores only its hash.</p>
      <label>
        Secret
        <input class="code" readOnly value={secret} onFocus={(e) => e.currentTarget.select()} />
      </label>
      <div class="bar">
        <CopyButton text={() => secret} />
        {signsIn && <Form action="Sign in with this token" onSend={signIn} />}
      </div>
    </Dialog>
  );
}

export function NewTokenDialog({ onDone, onClose }: DialogProps) {
  const create = async (fields: FormData, grants: GrantFields[]) => {
    const name = `${fields.get("name")}`.trim();
    const signsIn = visitor.value?.unguarded === true;
    const ttl = durationIn(fields, "ttl", "the lifetime");
    const request = { name, grants, ...limitsIn(fields), ...(ttl && { ttl }) };
    const { secret } = await access.createToken(request);
    onClose();
    fresh.value = { name, secret, signsIn };
    onDone();
  };
  return (
    <Dialog title="New token" onClose={onClose}>
      <GrantsForm action="Create token" onSend={create}>
        <div class="fields">
          <label>
            Name
            <input name="name" required autocomplete="off" />
          </label>
          <label>
            Expires after
            <input name="ttl" placeholder="never, or such as 30d" autocomplete="off" />
          </label>
        </div>
      </GrantsForm>
    </Dialog>
  );
}

export function ReplaceDialog({ name, onDone, onClose }: DialogProps & { readonly name: string }) {
  const replace = async (fields: FormData) => {
    const ttl = durationIn(fields, "ttl", "the lifetime");
    const oldTtl = durationIn(fields, "oldTtl", "the grace period");
    const request = { name, ...(ttl && { ttl }), ...(oldTtl && { oldTtl }) };
    const { secret } = await access.replaceToken(request);
    onClose();
    fresh.value = { name, secret, signsIn: visitor.value?.name === name };
    onDone();
  };
  return (
    <Dialog title={`Replace the secret of ${name}`} onClose={onClose}>
      <p>The token keeps its grants and limits. Clients can switch during the grace period.</p>
      <Form action="Replace secret" onSend={replace}>
        <div class="fields">
          <label>
            The old secret works for
            <input name="oldTtl" placeholder="1h" autocomplete="off" />
          </label>
          <label>
            The new secret expires after
            <input name="ttl" placeholder="when the old one would" autocomplete="off" />
          </label>
        </div>
      </Form>
    </Dialog>
  );
}

export function GrantDialog({ onDone, onClose }: DialogProps) {
  const grant = async (fields: FormData, grants: GrantFields[]) => {
    await access.grantAccess({ name: `${fields.get("name")}`.trim(), grants, ...limitsIn(fields) });
    onClose();
    onDone();
  };
  return (
    <Dialog title="Grant access" onClose={onClose}>
      <GrantsForm action="Grant" onSend={grant}>
        <label>
          Identity
          <input
            name="name"
            required
            placeholder="A name in a JWT or certificate, group:NAME, jwt:* or anonymous"
            autocomplete="off"
          />
        </label>
      </GrantsForm>
    </Dialog>
  );
}

/** A form for one or more grants and the limits, below the fields in `children`. */
function GrantsForm(props: {
  readonly action: string;
  readonly onSend: (fields: FormData, grants: GrantFields[]) => Promise<void>;
  readonly children: ComponentChildren;
}) {
  const [entries, setEntries] = useState([NO_GRANT]);
  return (
    <Form action={props.action} onSend={(data) => props.onSend(data, entries.flatMap(grantsOf))}>
      {visitor.value?.unguarded && (
        <p class="warning">
          <strong>This closes the open server, permanently.</strong> Clients without credentials,
          including this console, lose their access. To manage it afterwards, sign in with a token
          that has <code>admin</code>, or with the one in the file <code>admin-token</code> in the
          server's data directory.
        </p>
      )}
      {props.children}
      {entries.map((entry, at) => (
        <GrantEntry
          key={at}
          title={`Grant ${at + 1}`}
          entry={entry}
          onEdit={(edit) => setEntries((all) => all.with(at, { ...entry, ...all[at], ...edit }))}
        />
      ))}
      <div class="bar">
        <button type="button" onClick={() => setEntries([...entries, NO_GRANT])}>
          Add a grant
        </button>
        {entries.length > 1 && (
          <button type="button" onClick={() => setEntries(entries.slice(0, -1))}>
            Remove grant {entries.length}
          </button>
        )}
      </div>
      <details>
        <summary>Limits</summary>
        <div class="fields">
          {LIMITS.map(([name, title]) => (
            <label key={name}>
              {title}
              <input name={name} autocomplete="off" />
            </label>
          ))}
        </div>
      </details>
    </Form>
  );
}

function GrantEntry(props: {
  readonly title: string;
  readonly entry: GrantFields;
  readonly onEdit: (edit: Partial<GrantFields>) => void;
}) {
  const { title, entry, onEdit } = props;
  const { actions } = entry;
  const toggle = (action: Action) => {
    const others = actions.filter((one) => one !== action);
    onEdit({ actions: actions.includes(action) ? others : [...others, action] });
  };
  /** A field that has text stays enabled, so that it is clear that the text is sent. */
  const field = (name: "topic" | "key" | "group", label: string, hint: string, isUsed = true) => (
    <label>
      {label}
      <input
        value={entry[name]}
        placeholder={hint}
        disabled={!isUsed && entry[name] === ""}
        autocomplete="off"
        onInput={(event) => onEdit({ [name]: event.currentTarget.value })}
      />
    </label>
  );
  const hasKey = actions.some(takesKey);
  const hasGroup = actions.includes(Action.WORK);
  return (
    <fieldset class="grant">
      <legend>{title}</legend>
      <div class="actions">
        {ACTIONS.map(([action, name, help]) => (
          <label key={name}>
            <input
              type="checkbox"
              checked={actions.includes(action)}
              onChange={() => toggle(action)}
            />
            <span>
              {name} <small class="soft">{help}</small>
            </span>
          </label>
        ))}
      </div>
      <div class="fields">
        {field("topic", "Topic", "orders, orders* or *")}
        {field("key", "Key", hasKey ? "user-17/* or *" : "with read or append", hasKey)}
        {field("group", "Group", hasGroup ? "billing or billing*" : "with work", hasGroup)}
      </div>
    </fieldset>
  );
}

/** Undefined if the field is empty. @throws {RangeError} */
function durationIn(fields: FormData, name: string, title: string) {
  const text = `${fields.get(name)}`.trim();
  if (text === "") return undefined;
  return named(title, () => durationFromMs(atMost(parseDuration(text))));
}

/** Has no `limits` if all their fields are empty, which leaves those of an identity unchanged. @throws {RangeError} */
function limitsIn(fields: FormData) {
  const given = LIMITS.flatMap(([name, title, parse]) => {
    const text = `${fields.get(name)}`.trim();
    if (text === "") return [];
    return [[name, named(title.toLowerCase(), () => BigInt(atMost(parse(text))))] as const];
  });
  return given.length === 0 ? {} : { limits: Object.fromEntries(given) };
}
