import type { ClusterView, Problem } from "../cluster-view.ts";

/** These problems of a server block only the restart of the others. */
const HARMLESS_IF_STOPPED: readonly Problem["kind"][] = ["diskSlow", "keyIndexMissing"];

/**
 * The kinds of problems because of which a rollout must not stop a server now. Topics with a single voter are not among
 * them: no waiting makes their restart safe.
 *
 * @param address advertised address of the server to stop; absent, or that of no member: any server
 */
export async function restartBlockers(
  view: ClusterView,
  address?: string,
): Promise<readonly Problem["kind"][]> {
  const { problems } = await view.survey();
  // A server with a new data directory shares its address with the member that it replaces.
  const stopped = view.members().filter((member) => member.address === address);
  if (stopped.length > 0 && stopped.every(({ isUp }) => isUp === false)) return [];
  // Only a restart ends a quarantine. A rollout that names no server may be about to restart the affected one.
  const mayEndQuarantine =
    stopped.length === 0 ||
    problems.some(
      ({ kind, nodeId }) =>
        kind === "replicasQuarantined" && stopped.some((member) => member.nodeId === nodeId),
    );
  const kinds = problems
    .filter(({ blocksRestart }) => blocksRestart)
    .filter(
      ({ kind, nodeId }) =>
        !HARMLESS_IF_STOPPED.includes(kind) || !stopped.some((one) => one.nodeId === nodeId),
    )
    .map(({ kind }) => kind)
    .filter((kind) => kind !== "replicasQuarantined" || !mayEndQuarantine);
  return [...new Set(kinds)];
}
