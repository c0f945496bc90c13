// Generated from src/api/worker.ts by "npm run generate". Do not edit.
/** To be called by the script of a SharedWorker, which is then given to `connect` as `worker`. */
export declare function serveTabs(): void;
