/**
 * What the transactional IDs, or the client IDs, of one application have in common: the name without its numbers and UUIDs.
 * It decides how commands are applied, so a change needs a feature level.
 */
export function applicationOf(name: string): string {
  return name.replace(/[0-9a-f]{4,}|[0-9]+/gi, "");
}
