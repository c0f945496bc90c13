// Generated from src/sdk/worker.ts by "npm run generate -- code". Do not edit.
/** Lets all browser tabs that follow topics share one connection. See docs/guides/browsers.md for an example. */
/**
 * Follows topics on behalf of the browser's tabs, over one shared connection. Call this function in the script of a
 * `SharedWorker`, and pass that worker to `connect` as the `worker` option.
 */
export declare function serveTabs(): void;
