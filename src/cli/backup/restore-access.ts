/* Tokens and grants in a restore of everything: a check before the first topic, and the last step. */

import { AccessState } from "../../access/access-state.ts";
import type { ArchivedAccess } from "../../archive/restoring/archived-access.ts";
import { ByteReader, MalformedBytesError } from "../../base/bytes.ts";
import { CommandError } from "../../base/command-errors.ts";
import type { CommandContext } from "../context.ts";
import { NOW_CLOSED } from "../first-grant.ts";
import { plural } from "../results.ts";
import type { ServerConnection } from "../server-connection.ts";
import { printTime } from "../time.ts";
import { advise, type RestoreLine } from "./remedies.ts";

interface AccessOptions {
  /** `--access` */
  readonly isAdded: boolean;
  /** `--inexact` */
  readonly mayBeInexact: boolean;
  readonly line: RestoreLine;
}

/** Refuses a restore of everything to a cluster without access control if the archive has lost its tokens and grants. */
export async function refuseOpenRestore(
  { cluster, damage, lack }: ArchivedAccess,
  { access }: ServerConnection,
  { isAdded, mayBeInexact, line }: AccessOptions,
  names: readonly string[],
): Promise<void> {
  const hasOlder = cluster?.access !== undefined;
  if (!lack?.isLoss || (hasOlder && isAdded && mayBeInexact)) return;
  if (!(await access.whoAmI({})).unguarded) return;
  const lines = [
    `Nothing was restored, because anyone could read the records: this cluster has no access control, and ${lack.why}`,
    damage?.message,
    advise("protect", line.printTokenCreation()),
    advise("withToken", line.print({ inexact: mayBeInexact || damage !== undefined })),
    hasOlder && offerOlderList(cluster.timeUs, line),
    names.length > 0 && advise("unprotected", line.with({ access: false }, names).print()),
  ];
  throw new CommandError(lines.filter(Boolean).join("\n"));
}

/**
 * Tokens and grants are only restored to a cluster without any. With --access the missing ones are added, also after a
 * restore that was interrupted.
 * @param newest the newest list of the cluster, whatever --until says: what was revoked since stays revoked
 */
export async function restoreAccess(
  { cluster, damage, lack }: ArchivedAccess,
  { access }: ServerConnection,
  { isAdded, mayBeInexact, line }: AccessOptions,
  context: CommandContext,
): Promise<void> {
  const archived = cluster?.access;
  if (damage !== undefined) {
    const older =
      cluster === undefined || archived === undefined
        ? `The archive has no older tokens and grants. ${advise("inexact", line.print({ inexact: true }))}`
        : offerOlderList(cluster.timeUs, line);
    const isAccepted = mayBeInexact && isAdded && archived !== undefined;
    const outcome = isAccepted ? "come from an older list" : "were not restored";
    const message = `Tokens and grants ${outcome}, because the cluster's newest list is damaged. ${damage.message}`;
    if (!mayBeInexact) throw new CommandError(`${message}. ${older}`);
    context.say(isAccepted || archived === undefined ? message : `${message}. ${older}`);
    if (!isAccepted) return;
  } else if (lack !== undefined) {
    context.say(
      (await access.whoAmI({})).unguarded
        ? `Anyone can read the restored records: this cluster has no access control, and ${lack.why}. ${advise("protect", line.printTokenCreation())}`
        : `Tokens and grants were not restored, because ${lack.why}`,
    );
  }
  if (archived === undefined) return;
  const { unguarded } = await access.whoAmI({});
  if (!unguarded && !isAdded) {
    context.say(
      `Tokens and grants were not restored, because this cluster has its own. ${advise("addAccess", line.print({ access: true }))}`,
    );
    return;
  }
  const state = new Uint8Array(Buffer.from(archived, "base64"));
  // Before the call: one that is interrupted has restored some of them, and the next one does not name these.
  const present = await access.captureAccess({});
  for (const text of describeRestored(state, present.state, line)) context.say(text);
  const { tokens, names } = await access.restoreAccess({ state });
  context.say(`Restored access: ${plural(tokens, "token")}, ${plural(names, "name")} with grants`);
  if (unguarded) context.say(NOW_CLOSED);
}

function offerOlderList(timeUs: number, line: RestoreLine): string {
  const command = line.print({ inexact: true, access: true });
  return `The list of ${printTime(timeUs)} may contain tokens and grants that were revoked later. ${advise("olderAccess", command)}`;
}

/** Names the tokens and the grants' subjects that `archived` adds to `present`. Both are as CaptureAccess returns them. */
function describeRestored(
  archived: Uint8Array,
  present: Uint8Array,
  line: RestoreLine,
): readonly string[] {
  const warning = `Tokens and grants that were revoked after the backup are valid again. ${advise("review", ...line.printAccessLists())}`;
  const [before, added] = [readAccess(present), readAccess(archived)];
  if (before === undefined || added === undefined) return [warning];
  const restored = {
    tokens: added.tokens().filter(({ name }) => before.token(name) === undefined),
    "the grants of": added.named().filter(({ name }) => before.grantsOf(name) === undefined),
  };
  const lines = Object.entries(restored).flatMap(([what, items]) => {
    const names = items.map(({ name }) => JSON.stringify(name));
    return names.length === 0 ? [] : [`Restoring ${what} ${names.join(", ")}`];
  });
  return lines.length === 0 ? [] : [...lines, warning];
}

/** @returns undefined for a state that this version cannot read: the server may be newer, and decides on it */
function readAccess(bytes: Uint8Array): AccessState | undefined {
  try {
    return bytes.length === 0 ? new AccessState() : AccessState.read(new ByteReader(bytes));
  } catch (error) {
    if (!(error instanceof MalformedBytesError)) throw error;
    return undefined;
  }
}
