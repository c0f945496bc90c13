// Generated from src/testing/simulation.ts by "npm run generate -- code". Do not edit.
import type { ConnectOptions, Log } from "../sdk/types.js";
export interface SimulationOptions {
    /** The seed for all randomness in the simulation. The same seed produces the same run. Defaults to 1. */
    readonly seed?: number;
    /** The number of servers. With a single server, topics are unavailable while it is down. Defaults to 3. */
    readonly servers?: 1 | 3;
}
/** A server that runs on its own simulated machine. */
export interface SimulatedServer {
    readonly name: string;
    /** True if the server accepts requests. */
    readonly isRunning: boolean;
    /** Kills the server immediately, like `kill -9`. The data on its disk is kept. */
    kill(): void;
    /** Restarts the server and resolves when it accepts requests. */
    start(): Promise<void>;
}
/** A client that runs on its own simulated machine, with methods that inject network faults. */
export interface SimulatedLog extends Log {
    /** Drops the next response to this client. The server still executes the request. */
    loseAnswer(): void;
    /** Partitions the client from all servers. Neither side is notified, so requests time out and leases expire. */
    disconnect(): void;
    /** Restores the network after `disconnect`. */
    reconnect(): void;
}
export interface Simulation {
    readonly seed: number;
    readonly servers: readonly SimulatedServer[];
    /** Creates a client, like `connect` from `proglog`. `timeoutMs` defaults to 10 minutes of simulated time. */
    connect(options?: Pick<ConnectOptions, "timeoutMs" | "logger">): SimulatedLog;
    /** Returns the leader of a topic. If the topic has no leader, waits until one is elected. */
    leader(topic: string): Promise<SimulatedServer>;
    /** Returns the simulated time, which is also used for the append times of records. */
    now(): Date;
    /** Waits for `ms` milliseconds of simulated time. Use it instead of `setTimeout`, in the code under test as well. */
    sleep(ms: number): Promise<void>;
    /**
     * Injects random faults for `ms` milliseconds of simulated time: it kills servers, disconnects clients and drops
     * responses. Resolves when all servers are running and all clients are connected again.
     */
    disturb(ms: number): Promise<void>;
    /** Pauses the simulated clock while `work` runs. Use it for real I/O, such as a database query or a file read. */
    outside<T>(work: () => T | Promise<T>): Promise<T>;
}
