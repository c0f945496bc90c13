import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import {
  CallerKind,
  type CallerLimits,
  type Grant,
  type Token,
} from "../gen/proglog/v1/access_service_pb.ts";
import { GrantDialog, NewTokenDialog, ReplaceDialog } from "./access-dialogs.tsx";
import { actionName, scopeOf } from "./grants.ts";
import { placeOf, usePolled } from "./hooks.ts";
import { Confirmation, Heading, Table, Tabs } from "./parts.tsx";
import { PollFailure } from "./poll-failure.tsx";
import { access, enter, visitor } from "./session.ts";
import { clockTime, count, size, visible } from "./text.ts";

const EVERY_MS = 10_000;
const PAGE = 100;
const TABS = { tokens: "Tokens", grants: "Grants" };

export function AccessPage({ part }: { readonly part: string }) {
  return (
    <>
      <Heading title="Access" />
      {visitor.value?.unguarded && (
        <p class="warning">
          This server is open: anyone who can reach it has full access. The first token or grant
          closes it.
        </p>
      )}
      <Tabs
        label="Access sections"
        all={TABS}
        chosen={part}
        placeOf={(name) => placeOf("access", name)}
      />
      {part === "grants" ? <GrantsPart /> : <TokensPart />}
    </>
  );
}

function TokensPart() {
  const [dialog, setDialog] = useState<ComponentChildren>();
  const { items, polled, onDone, more } = useList(async (pageToken, signal) => {
    const page = await access.listTokens({ pageSize: PAGE, pageToken }, { signal });
    return [page.tokens, page.nextPageToken];
  });
  const shared = { onDone, onClose: () => setDialog(undefined) };
  const revoke = (name: string) => (
    <Confirmation
      title={`Revoke the token ${name}?`}
      action="Revoke"
      onClose={shared.onClose}
      onConfirm={() => access.revokeToken({ name }).then(onDone)}
    >
      <p>
        Clients that use it lose their access at once, and their streams are closed.
        {visitor.value?.kind === CallerKind.TOKEN &&
          visitor.value.name === name &&
          " You are signed in with this token."}
      </p>
    </Confirmation>
  );
  return (
    <section aria-label="Tokens">
      <div class="bar">
        <p class="soft gap">A token is a secret with its own grants, for a service or a person.</p>
        <button
          type="button"
          class="main"
          onClick={() => setDialog(<NewTokenDialog {...shared} />)}
        >
          New token
        </button>
      </div>
      <PollFailure of={polled} />
      {items?.length === 0 && <p class="card empty">There are no tokens.</p>}
      {items !== undefined && items.length > 0 && (
        <Table columns={["Name", "Grants", "Expires", "Actions"]} isText>
          {items.map((token) => (
            <tr key={token.name}>
              <th scope="row">{token.name}</th>
              <td>
                <Grants grants={token.grants} limits={token.limits} />
              </td>
              <td>{expiryText(token)}</td>
              <td>
                <button
                  type="button"
                  aria-label={`Replace ${token.name}`}
                  onClick={() => setDialog(<ReplaceDialog name={token.name} {...shared} />)}
                >
                  Replace…
                </button>{" "}
                <button
                  type="button"
                  class="danger"
                  aria-label={`Revoke ${token.name}`}
                  onClick={() => setDialog(revoke(token.name))}
                >
                  Revoke…
                </button>
              </td>
            </tr>
          ))}
        </Table>
      )}
      {more}
      {dialog}
    </section>
  );
}

function GrantsPart() {
  const [dialog, setDialog] = useState<ComponentChildren>();
  const { items, polled, onDone, more } = useList(async (pageToken, signal) => {
    const page = await access.listAccess({ pageSize: PAGE, pageToken }, { signal });
    return [page.names, page.nextPageToken];
  });
  const shared = { onDone, onClose: () => setDialog(undefined) };
  /** @param grants none revokes all */
  const revoke = (name: string, grants: Grant[]) =>
    setDialog(
      <Confirmation
        title={`Revoke access of ${visible(name)}?`}
        action="Revoke"
        onClose={shared.onClose}
        onConfirm={() => access.revokeAccess({ name, grants }).then(onDone)}
      >
        <p>
          Callers with this identity lose {grants.length === 0 ? "all its grants." : "this grant:"}
        </p>
        <Grants grants={grants} />
      </Confirmation>,
    );
  return (
    <section aria-label="Grants">
      <div class="bar">
        <p class="soft gap">
          Grants for callers with a JWT, a client certificate or no credentials.
        </p>
        <button type="button" class="main" onClick={() => setDialog(<GrantDialog {...shared} />)}>
          Grant access
        </button>
      </div>
      <PollFailure of={polled} />
      {items?.length === 0 && <p class="card empty">No identity has grants.</p>}
      {items !== undefined && items.length > 0 && (
        <Table columns={["Identity", "Grants", "Actions"]} isText>
          {items.map(({ name, grants, limits }) => (
            <tr key={name}>
              <th scope="row">{visible(name)}</th>
              <td>
                <Grants grants={grants} limits={limits} onRevoke={(one) => revoke(name, [one])} />
              </td>
              <td>
                <button
                  type="button"
                  class="danger"
                  aria-label={`Revoke all of ${visible(name)}`}
                  onClick={() => revoke(name, [])}
                >
                  Revoke all…
                </button>
              </td>
            </tr>
          ))}
        </Table>
      )}
      {more}
      {dialog}
    </section>
  );
}

/** The first pages of a list, and a button for one more. */
function useList<Item>(
  readPage: (pageToken: string, signal: AbortSignal) => Promise<[readonly Item[], string]>,
) {
  const [pageCount, setPageCount] = useState(1);
  const read = async (signal: AbortSignal) => {
    const items: Item[] = [];
    let pageToken = "";
    for (let page = 0; page === 0 || (page < pageCount && pageToken !== ""); page += 1) {
      const [found, next] = await readPage(pageToken, signal);
      items.push(...found);
      pageToken = next;
    }
    return { items, hasMore: pageToken !== "" };
  };
  const polled = usePolled(read, EVERY_MS, "");
  const { value, refresh } = polled;
  const showMore = () => {
    setPageCount(pageCount + 1);
    refresh();
  };
  const onDone = () => {
    refresh();
    // The change may concern the visitor. If the server cannot be reached, the list says so.
    enter().catch(() => {});
  };
  const more = value?.hasMore && (
    <button type="button" onClick={showMore}>
      Show more
    </button>
  );
  return { items: value?.items, polled, onDone, more };
}

function Grants(props: {
  readonly grants: readonly Grant[];
  readonly limits?: CallerLimits | undefined;
  readonly onRevoke?: (grant: Grant) => void;
}) {
  const { grants, limits, onRevoke } = props;
  const limited = limits === undefined ? "" : limitsText(limits);
  return (
    <ul class="grants">
      {grants.map((grant, at) => {
        const [names, scope] = [grant.actions.map(actionName), visible(scopeOf(grant))];
        return (
          <li key={at}>
            {names.map((name) => (
              <span key={name} class="badge accent">
                {name}
              </span>
            ))}
            <span>on {scope}</span>
            {onRevoke !== undefined && (
              <button
                type="button"
                class="quiet"
                aria-label={`Revoke ${names.join(", ")} on ${scope}`}
                onClick={() => onRevoke(grant)}
              >
                ✕
              </button>
            )}
          </li>
        );
      })}
      {limited !== "" && <li class="soft">At most {limited}</li>}
    </ul>
  );
}

function limitsText(limits: CallerLimits): string {
  const { callsPerSecond, recordsPerSecond, bytesPerSecond, streams } = limits;
  return [
    callsPerSecond > 0n && `${count(callsPerSecond)} calls/s`,
    recordsPerSecond > 0n && `${count(recordsPerSecond)} records/s`,
    bytesPerSecond > 0n && `${size(bytesPerSecond)}/s`,
    streams > 0n && `${count(streams)} streams`,
  ]
    .filter(Boolean)
    .join(", ");
}

function expiryText({ expireTime, replacedExpireTime }: Token): string {
  const minute = (time: Timestamp) => clockTime(BigInt(timestampMs(time)) * 1_000n).slice(0, 16);
  const old = replacedExpireTime ? ` (old secret: ${minute(replacedExpireTime)})` : "";
  if (expireTime === undefined) return `Never expires${old}`;
  const isOver = timestampMs(expireTime) <= Date.now();
  return `${isOver ? "Expired" : "Until"} ${minute(expireTime)}${old}`;
}
