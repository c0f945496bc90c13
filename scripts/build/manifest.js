const TRACING_API = "@opentelemetry/api";

/**
 * Adds the optional peer of `proglog/opentelemetry` to the checkout's package.json, where it is a dependency of the server.
 * The packages that are built have no dependencies.
 */
export function withOptionalPeers(manifest) {
  return {
    ...manifest,
    peerDependencies: { ...manifest.peerDependencies, [TRACING_API]: "^1.1.0" },
    peerDependenciesMeta: { ...manifest.peerDependenciesMeta, [TRACING_API]: { optional: true } },
  };
}
