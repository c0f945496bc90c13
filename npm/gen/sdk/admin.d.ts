// Generated from src/sdk/admin.ts by "npm run generate -- code". Do not edit.
import type { Admin } from "./admin/types.js";
import type { Log } from "./types.js";
export type * from "./admin/types.js";
/** Returns the administration of the server that `log` is connected to. It uses that client's token and options. */
export declare function createAdmin(log: Log): Admin;
