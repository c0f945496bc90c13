import { execFileSync, spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { resolve } from "node:path";

const DIR = resolve("dist/tools");
const HELM = "helm.sh/helm/v4/cmd/helm@v4.3.3";
const KUBECONFORM = "github.com/yannh/kubeconform/cmd/kubeconform@v0.8.0";

const isThere = (program: string) => spawnSync(program, ["--help"]).error === undefined;

/** @returns the program's path; undefined when it is not here and there is no Go to build it, once, in `dist/tools` */
function goTool(name: string, module: string): string | undefined {
  if (isThere(name)) return name;
  const built = `${DIR}/${name}`;
  if (existsSync(built)) return built;
  if (!isThere("go")) return undefined;
  const env = { ...process.env, GOBIN: DIR, GOFLAGS: "-buildvcs=false" };
  execFileSync("go", ["install", module], { env, stdio: "ignore" });
  return built;
}

export const kubeconform = (): string | undefined => goTool("kubeconform", KUBECONFORM);

/** Go takes minutes for Helm, so a package is used where micromamba can get one. */
export function helm(): string | undefined {
  const installed = `${DIR}/helm-package/bin/helm`;
  if (!isThere("helm") && isThere("micromamba") && !existsSync(installed)) {
    const where = ["--yes", "--prefix", `${DIR}/helm-package`, "--channel", "conda-forge"];
    spawnSync("micromamba", ["create", ...where, "kubernetes-helm"]);
  }
  return existsSync(installed) ? installed : goTool("helm", HELM);
}
