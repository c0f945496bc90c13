// Generated from src/sdk/middleware.ts by "npm run generate -- code". Do not edit.
import type { Middleware } from "./middleware-types.js";
import type { Log } from "./types.js";
/**
 * Adds middleware to all later appends and handler calls of a client. What is added first is outermost.
 *
 * @returns the same client
 * @throws {TypeError} if a middleware has neither of its methods
 */
export declare function addMiddleware<Client extends Log>(log: Client, ...all: Middleware[]): Client;
