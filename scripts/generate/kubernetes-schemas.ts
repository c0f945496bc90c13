/**
 * Writes the JSON schemas of the Kubernetes objects that the Helm chart makes, for its test. They come from
 * `api/openapi-spec/swagger.json` of Kubernetes (`go mod download -json k8s.io/kubernetes@v1.34.1` says where
 * that lies). Unknown fields are errors in them.
 *
 *   node scripts/generate/kubernetes-schemas.ts SWAGGER.json
 */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";

const OUT = "test/system/install/kubernetes";
/** Names of kubeconform's files, and the definitions. */
const KINDS = {
  "service-v1": "io.k8s.api.core.v1.Service",
  "statefulset-apps-v1": "io.k8s.api.apps.v1.StatefulSet",
  "deployment-apps-v1": "io.k8s.api.apps.v1.Deployment",
  "poddisruptionbudget-policy-v1": "io.k8s.api.policy.v1.PodDisruptionBudget",
} as const;

type Schema = Record<string, unknown>;

const STRING_OR_NUMBER: Schema = { type: ["string", "number"] };
const SPECIAL: Readonly<Record<string, Schema>> = {
  "io.k8s.apimachinery.pkg.util.intstr.IntOrString": STRING_OR_NUMBER,
  "io.k8s.apimachinery.pkg.api.resource.Quantity": STRING_OR_NUMBER,
};

const [path = ""] = process.argv.slice(2);
const [, version = ""] = /kubernetes@v([^/]+)/.exec(path) ?? [];
const { definitions } = JSON.parse(readFileSync(path, "utf8")) as {
  readonly definitions: Readonly<Record<string, Schema>>;
};

/** Without descriptions and extensions; names of used definitions are added to `used`. */
function lean(schema: unknown, used: Set<string>): unknown {
  if (Array.isArray(schema)) return schema.map((part) => lean(part, used));
  if (typeof schema !== "object" || schema === null) return schema;
  const result: Schema = {};
  for (const [key, value] of Object.entries(schema)) {
    if (key.startsWith("x-") || key === "default" || key === "format") continue;
    if (key === "description" && typeof value === "string") continue;
    if (key === "$ref") used.add(String(value).replace("#/definitions/", ""));
    result[key] = lean(value, used);
  }
  if ("properties" in schema) result["additionalProperties"] = false;
  return result;
}

mkdirSync(OUT, { recursive: true });
for (const [file, name] of Object.entries(KINDS)) {
  const used = new Set([name as string]);
  const found: Schema = {};
  for (const one of used) found[one] = SPECIAL[one] ?? lean(definitions[one], used);
  const schema = {
    $comment: `Made by scripts/generate/kubernetes-schemas.ts from Kubernetes ${version} (Apache-2.0)`,
    $ref: `#/definitions/${name}`,
    definitions: found,
  };
  writeFileSync(`${OUT}/${file}.json`, `${JSON.stringify(schema)}\n`);
}

// The pod of `helm test` has the types of those in the StatefulSet.
const inStatefulSet = (name: string): Schema => ({
  $ref: `statefulset-apps-v1.json#/definitions/${name}`,
});
const pod = {
  type: "object",
  properties: {
    apiVersion: { const: "v1" },
    kind: { const: "Pod" },
    metadata: inStatefulSet("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"),
    spec: inStatefulSet("io.k8s.api.core.v1.PodSpec"),
  },
  additionalProperties: false,
};
writeFileSync(`${OUT}/pod-v1.json`, `${JSON.stringify(pod)}\n`);
