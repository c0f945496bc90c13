/**
 * How many failure domains (servers, machines or zones) a Raft group can lose, whichever they are, and keep its quorum.
 * It is 0 if the quorum is already lost.
 *
 * @param domains the domain of each voter that works
 * @param voterCount all voters, including those that have failed
 */
export function toleratedLosses(domains: readonly string[], voterCount: number): number {
  const groups = Map.groupBy(domains, (domain) => domain).values();
  const sizes = Array.from(groups, ({ length }) => length).sort((left, right) => right - left);
  let remaining = domains.length;
  let losses = 0;
  for (const size of sizes) {
    remaining -= size;
    if (remaining <= voterCount / 2) break;
    losses += 1;
  }
  return losses;
}
