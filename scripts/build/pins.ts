/** An installation from Git ignores the lock file, so package.json also pins the server's indirect dependencies (ADR 103). */
import { globSync, readFileSync } from "node:fs";

export type Versions = Readonly<Record<string, string>>;

export interface LockedPackage {
  /** The name under which other packages import it. */
  readonly name: string;
  readonly version: string;
  readonly os?: readonly string[];
  readonly dependencies?: Versions;
  readonly optionalDependencies?: Versions;
  readonly peerDependencies?: Versions;
}

/** The packages of the lock file that are not only for development. */
export function productionPackages(): LockedPackage[] {
  const { packages } = JSON.parse(readFileSync("package-lock.json", "utf8")) as {
    readonly packages: Readonly<Record<string, LockedPackage & { readonly dev?: true }>>;
  };
  return Object.entries(packages)
    .filter(([path, { dev }]) => path !== "" && dev !== true)
    .map(([path, locked]) => ({ ...locked, name: path.split("node_modules/").at(-1) ?? path }));
}

/** Selects the dependencies that the server or the library imports. */
export function directOf(dependencies: Versions): Versions {
  const imported = new Set(
    globSync("src/**/*.ts").flatMap((file) =>
      [...readFileSync(file, "utf8").matchAll(PACKAGE_IMPORT)].map(([, name]) => name),
    ),
  );
  return Object.fromEntries(Object.entries(dependencies).filter(([name]) => imported.has(name)));
}

const PACKAGE_IMPORT = /(?:\bfrom |\bimport\(|^import )"((?:@[\w.-]+\/)?\w[\w.-]*)["/]/gm;

/**
 * Returns the locked version of each indirect dependency, or the highest if it has several. A package for one platform
 * cannot be a dependency, and is pinned by the package that needs it.
 * @param declared the other dependencies of package.json
 */
export function pinsBeside(declared: Versions): Versions {
  return Object.fromEntries(
    productionPackages()
      .filter(({ name, os }) => !(name in declared) && os === undefined)
      .sort((one, other) => one.version.localeCompare(other.version, "en", { numeric: true }))
      .map(({ name, version }) => [name, version]),
  );
}
