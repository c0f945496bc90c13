import { readCatalog } from "./catalog.ts";
import type { DatabaseAddress } from "./database-address.ts";
import { hasCreationTime } from "./differences.ts";
import { IS_DUE } from "./schema.ts";
import { Session } from "./session.ts";

export interface Backlog {
  readonly dueCount: number;
  readonly delayedCount: number;
  readonly refusedCount: number;
  /** Null if it is unknown. */
  readonly ageSeconds: number | null;
}

/** Zero without rows, and NULL if one of them has no time. */
const AGE = `CASE WHEN count(*) FILTER (WHERE ${IS_DUE} AND created_at IS NULL) = 0 THEN greatest(0,
  date_part('epoch', now()) - min(greatest(date_part('epoch', created_at), date_part('epoch', not_before)))
    FILTER (WHERE ${IS_DUE})) END`;

/** Scans the table on a connection of its own, so that it neither delays the relay nor waits for it. @throws {DatabaseError} */
export async function measureBacklog(
  address: DatabaseAddress,
  name: string,
  timeoutMs: number,
): Promise<Backlog | undefined> {
  const session = await Session.open(address, timeoutMs);
  try {
    const catalog = await readCatalog(session, name);
    const [backlog] = await session.query<Backlog>(
      `SELECT count(*) FILTER (WHERE ${IS_DUE})::float8 AS "dueCount",
         count(*) FILTER (WHERE NOT ${IS_DUE})::float8 AS "delayedCount",
         count(error)::float8 AS "refusedCount",
         ${hasCreationTime(catalog) ? AGE : "NULL"} AS "ageSeconds"
       FROM ${catalog.table}`,
    );
    return backlog;
  } finally {
    session.close();
  }
}
