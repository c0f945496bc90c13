// Generated from src/testing/simulate.ts by "npm run generate". Do not edit.
import type { SimulatedLog, SimulatedServer, Simulation, SimulationOptions } from "./simulation.js";
export type { SimulatedLog, SimulatedServer, Simulation, SimulationOptions };
/**
 * Starts a simulated cluster, and runs `test` with it. Everything ends with the test. `bun test` ends a test after 5 s,
 * and a busy machine may need more: `bun test --timeout=60000`.
 *
 * @returns what `test` returns
 * @throws what `test` throws, with the seed in its message; Error when the test waits for what does not happen within 10
 *   minutes of simulated time
 */
export declare function simulate<T>(options: SimulationOptions, test: (simulation: Simulation) => T | Promise<T>): Promise<T>;
