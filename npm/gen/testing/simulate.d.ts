// Generated from src/testing/simulate.ts by "npm run generate -- code". Do not edit.
/**
 * A simulated cluster for testing programs that use proglog. See docs/guides/testing.md for examples.
 *
 * Servers, clients, disks, clocks and the network are simulated in the test's own thread. Time advances only when
 * everything is waiting, and then jumps to the next event. All randomness is derived
 * from a seed: the same seed produces the same run.
 */
import type { SimulatedLog, SimulatedServer, Simulation, SimulationOptions } from "./simulation.js";
export type { SimulatedLog, SimulatedServer, Simulation, SimulationOptions };
/**
 * Starts a simulated cluster, runs `test` against it, and then stops the cluster and closes its clients.
 *
 * `bun test` times out after 5 seconds by default, which may be too short on a busy machine. Raise the limit with `bun
 * test --timeout=60000`.
 *
 * @returns the result of `test`
 * @throws the error that `test` throws, with the seed added to its message
 * @throws {Error} if the test makes no progress for 10 minutes of simulated time
 */
export declare function simulate<T>(options: SimulationOptions, test: (simulation: Simulation) => T | Promise<T>): Promise<T>;
