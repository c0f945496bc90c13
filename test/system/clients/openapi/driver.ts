/** Makes the calls of standard input with the generated TypeScript client. See ../openapi.test.ts. */
import { text } from "node:stream/consumers";

const [clientPath = "", basePath] = process.argv.slice(2);
const client = await import(clientPath);
const revive = (_key: string, value: unknown) =>
  typeof value === "string" && /^\d{4}-.*Z$/.test(value) ? new Date(value) : value;

const results: object[] = [];
for (const [path, request] of JSON.parse(await text(process.stdin), revive)) {
  const [service, method] = path.split("/");
  const api = new client[`${service}Api`](new client.Configuration({ basePath }));
  // The one parameter is named after its class, which methods with equal requests share.
  const parameters = new Proxy({}, { get: () => request });
  try {
    const name = service[0].toLowerCase() + service.slice(1) + method;
    results.push({ response: await api[name](parameters) });
  } catch (error) {
    const { response } = error as { response?: Response };
    if (response === undefined) throw error;
    results.push({ error: client.ConnectErrorFromJSON(await response.json()) });
  }
}
process.stdout.write(JSON.stringify(results));
