import type { ClusterProcesses } from "../../../../support/child-process/cluster.ts";
import { withServers } from "../servers.ts";
import type { Suite } from "../suite.ts";
import { JavaPrograms } from "./java.ts";
import type { Places } from "./recipes.ts";

export interface RecipeRun extends Places {
  readonly cluster: ClusterProcesses;
  readonly programs: JavaPrograms;
}

/** A suite that follows one recipe of the guide on three servers. As in the guide, the program is given one address. */
export function recipeSuite(name: string, follow: (run: RecipeRun) => Promise<void>): Suite {
  return {
    sizes: [3],
    run: (run) => run.check("the recipe", () => runRecipe(name, { size: run.size }, follow)),
  };
}

/** Calls `follow` with new servers, and stops them and its programs afterwards. */
export function runRecipe(
  name: string,
  options: Parameters<typeof withServers>[1],
  follow: (run: RecipeRun) => Promise<void>,
): Promise<void> {
  return withServers(name, options, (cluster, bootstrap) => {
    const [{ dir }, [proglog = ""]] = [cluster, bootstrap.split(",")];
    return JavaPrograms.during(dir, (programs) => follow({ cluster, dir, proglog, programs }));
  });
}
