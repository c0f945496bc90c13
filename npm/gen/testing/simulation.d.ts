// Generated from src/testing/simulation.ts by "npm run generate". Do not edit.
import type { ConnectOptions, Log } from "../api/types.js";
export interface SimulationOptions {
    /** All chance comes from it. Default 1. */
    readonly seed?: number;
    /** Servers of the cluster. With one, a topic cannot be used while that is down. Default 3. */
    readonly servers?: 1 | 3;
}
/** A server on a machine of its own. */
export interface SimulatedServer {
    readonly name: string;
    /** It takes calls. */
    readonly isRunning: boolean;
    /** Ends its process at once, as `kill -9` does. Its disk stays. */
    kill(): void;
    /** Starts it again, and resolves when it takes calls. */
    start(): Promise<void>;
}
/** The client of a program on a machine of its own. */
export interface SimulatedLog extends Log {
    /** The next answer to this client is lost: the server has done what it was asked to do. */
    loseAnswer(): void;
    /** Cuts the client off. Nobody is told: calls time out, and leases run out. */
    disconnect(): void;
    reconnect(): void;
}
export interface Simulation {
    readonly seed: number;
    readonly servers: readonly SimulatedServer[];
    /** Opens a log, as `connect` of "proglog" does. An append is tried for 10 minutes, unless `timeoutMs` is set. */
    connect(options?: Pick<ConnectOptions, "timeoutMs">): SimulatedLog;
    /** The server that leads a topic. Waits until one does. */
    leader(topic: string): Promise<SimulatedServer>;
    /** The simulated time, which is that of records. */
    now(): Date;
    /** Advances the clock. Use it also where your program waits, in place of `setTimeout`. */
    sleep(ms: number): Promise<void>;
    /**
     * For so long, kills servers, cuts clients off and loses answers, as the seed says. Resolves when all servers
     * run again and all clients are connected.
     */
    disturb(ms: number): Promise<void>;
    /** Stops the clock while `work` runs, which is not simulated: a query to a database, or a file. */
    outside<T>(work: () => T | Promise<T>): Promise<T>;
}
