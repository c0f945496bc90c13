import { useState } from "preact/hooks";
import { partitionName } from "../base/partitions.ts";
import { usePolled } from "./hooks.ts";
import { Choice, CopyButton } from "./parts.tsx";
import { BASE_URL, groups, visitor } from "./session.ts";
import type { Layout } from "./topic-state.ts";

const WAYS = { curl: "curl", cli: "CLI", typescript: "TypeScript" };
const GROUPS_MS = 5_000;
const VALUE = '{"hello":"world"}';

/** Shows how to append to an empty topic. @param props.layout with a name that the server has returned */
export function FirstRecord({ layout }: { readonly layout: Layout }) {
  const [way, setWay] = useState<keyof typeof WAYS>("curl");
  const needsToken = visitor.value?.unguarded !== true;
  const { value: hasGroups, error } = usePolled(
    (signal) => readHasGroups(layout.name, signal),
    GROUPS_MS,
    layout.name,
  );
  if (hasGroups === undefined && error === undefined) return null;
  // Workers would get the record that stores the stream's state as a job.
  const createsStream = hasGroups === false;
  const code = codeOf(way, layout, needsToken, createsStream);
  return (
    <section class="card first" aria-label="Append your first record">
      <h2>Append your first record</h2>
      <p class="soft">
        Run this to append a record to the topic <code>{layout.name}</code>.
        {way === "curl" &&
          createsStream &&
          " The first command creates a JSON stream, which adds one more record."}
        {needsToken && (
          <>
            {" "}
            Before you run it, set <code>PROGLOG_TOKEN</code> to an access token, such as the second
            line of the file <code class="unbroken">admin-token</code> in the server's data
            directory: <code>export PROGLOG_TOKEN=$(sed -n 2p DIR/admin-token)</code>
          </>
        )}
      </p>
      <div class="bar">
        <Choice label="Client" all={WAYS} chosen={way} onChoose={setWay} />
        <span class="gap" />
        <CopyButton key={way} text={() => code} />
      </div>
      <pre class="code">{code}</pre>
    </section>
  );
}

async function readHasGroups(topic: string, signal: AbortSignal): Promise<boolean> {
  const found = await groups.listGroups({ topic, pageSize: 1 }, { signal });
  return found.groups.length > 0;
}

function codeOf(
  way: keyof typeof WAYS,
  layout: Layout,
  needsToken: boolean,
  createsStream: boolean,
): string {
  const { name: topic, partitionCount, isByKey } = layout;
  if (way === "cli") {
    const { protocol, hostname, port } = location;
    const server = `${protocol}//${hostname}:${port || (protocol === "https:" ? 443 : 80)}`;
    const flags = `--key greeting --server ${quoted(server)}`;
    // A name may begin like a flag.
    const rest = topic.startsWith("-") ? `${flags} -- ${topic}` : `${topic} ${flags}`;
    return `echo '${VALUE}' | proglog produce ${rest}`;
  }
  if (way === "curl") {
    const name = partitionCount > 1 && !isByKey ? partitionName(topic, 0) : topic;
    const curl = (method: string, ...body: string[]) =>
      [
        `curl ${method}${quoted(`${BASE_URL}/streams/${name}/greeting`)}`,
        ...(needsToken ? ['-H "authorization: Bearer $PROGLOG_TOKEN"'] : []),
        "-H 'content-type: application/json'",
        ...body,
      ].join(" \\\n  ");
    const post = curl("", `-d '${VALUE}'`);
    // Only a stream that was created as JSON is read back as an array. Others join their records without a separator.
    return createsStream ? `${curl("-X PUT ")}\n\n${post}` : post;
  }
  const options = needsToken ? ", { token: process.env.PROGLOG_TOKEN }" : "";
  return [
    'import { connect } from "proglog";\n',
    `const log = connect(${JSON.stringify(BASE_URL)}${options});`,
    `await log.topic("${topic}").append({ key: "greeting", value: { hello: "world" } });`,
  ].join("\n");
}

/** For a shell. The path of the page may contain any character. */
function quoted(word: string): string {
  return /^[\w:/.-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;
}
