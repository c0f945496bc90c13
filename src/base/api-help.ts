/** How to call the API without our libraries. `GET /` and `proglog help api` print it, in 80 columns. */
export function apiHelp(baseUrl: string): string {
  const post = (method: string, json: string) =>
    `  curl ${baseUrl}/proglog.v1.${method} \\
    -H 'content-type: application/json' \\
    -d '${json}'`;
  return `The server's port serves Connect, gRPC and gRPC-Web. Create a topic, append a
record and read it:

${post("TopicService/CreateTopic", '{"topic":"greetings"}')}
${post("LogService/Produce", '{"topic":"greetings","records":[{"value":"aGVsbG8="}]}')}
${post("LogService/Consume", '{"topic":"greetings","offset":"0"}')}

Keys and values are base64: "aGVsbG8=" is "hello". Always encode them, because
some words are valid base64 too. To continue reading, set "offset" to the
resumeOffset of the response, and add "wait":"30s" to wait for records. With
access control, add:

  -H 'authorization: Bearer TOKEN'

To generate a client, get the proto files and templates for buf:

  proglog proto DIR

The OpenAPI description of all unary methods is at:

  ${baseUrl}/openapi.json`;
}
