import { type AccessState, GRANT, type NamedGrants } from "../access/access-state.ts";
import { ByteWriter } from "../base/bytes.ts";
import { partitionName } from "../base/partitions.ts";
import { sha256 } from "../platform/sha256.ts";
import type { CatalogueState } from "./catalogue-state.ts";

/**
 * Looks for a change in `earlier` that `later` lacks, although no command undoes such a change. That proves that `later`
 * does not continue `earlier` (ADR 66). Changes that can be undone, such as a new token, prove nothing.
 *
 * @param isDiverged it is known that `later` lacks entries. Then a topic that it seems to have deleted counts too, because
 *   the deleted one may have been another topic with the same ID
 * @returns the change, for people; undefined if none was found
 */
export function lostChange(
  earlier: CatalogueState,
  later: CatalogueState,
  isDiverged: boolean,
): string | undefined {
  if (earlier.clusterId === "") return undefined;
  for (const { id, name, createTimeUs, placementVersion } of earlier.entries()) {
    const entry = later.byId(id);
    // A topic with one partition is renamed when it grows.
    const hasName = entry?.name === name || entry?.name === partitionName(name, 0);
    const isSame = hasName && entry.createTimeUs === createTimeUs;
    if (entry === undefined ? isDiverged || id >= later.nextTopicId : !isSame)
      return `the creation of topic "${name}"`;
    if (entry !== undefined && entry.placementVersion < placementVersion)
      return `a change of the replicas of topic "${name}"`;
  }
  for (const { id, name } of later.entries()) {
    if (id < earlier.nextTopicId && earlier.byId(id) === undefined)
      return `the deletion of the topic with the ID of "${name}"`;
  }
  for (const { nodeId } of earlier.members()) {
    if (later.member(nodeId) === undefined && !later.isRemoved(nodeId))
      return `the addition of server ${nodeId}`;
  }
  const returned = earlier.removedNodeIds.find((nodeId) => !later.isRemoved(nodeId));
  if (returned !== undefined) return `the removal of server ${returned}`;
  if (later.featureLevel < earlier.featureLevel) return `feature level ${earlier.featureLevel}`;
  return undefined;
}

/** A hash of the topics, servers, tokens and grants. Servers compare it, so it must be the same in every version. */
export function fingerprintOf(state: CatalogueState): string {
  const lines = [
    ...state.entries().map(({ id, name, createTimeUs }) => `topic ${id} ${name} ${createTimeUs}`),
    ...state.members().map(({ nodeId }) => `server ${nodeId}`),
    ...Array.from(holdersOf(state.access), (holder) => holder.join(" ")),
  ];
  return hexOf(sha256(lines.sort().join("\n")));
}

/** The names of the tokens, and of the callers with grants, that are not the same in both states. */
export function differentAccess(left: AccessState, right: AccessState): string[] {
  const [ours, theirs] = [holdersOf(left), holdersOf(right)];
  const names = new Set([...ours.keys(), ...theirs.keys()]);
  return [...names].filter((name) => ours.get(name) !== theirs.get(name)).sort();
}

function holdersOf(access: AccessState): ReadonlyMap<string, string> {
  const holders = new Map<string, string>();
  const add = (label: string, { grants, limits }: NamedGrants, hashes: readonly string[] = []) => {
    const writer = new ByteWriter();
    GRANT.write(writer, { name: "", grants, limits });
    holders.set(label, `${hexOf(writer.bytes)} ${hashes}`);
  };
  for (const token of access.tokens()) {
    add(
      `token ${token.name}`,
      token,
      token.secrets.map(({ hash }) => hexOf(hash)),
    );
  }
  for (const named of access.named()) add(`grants of ${named.name}`, named);
  return holders;
}

function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString("hex");
}
