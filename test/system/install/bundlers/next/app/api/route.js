import { connect } from "proglog";

/** Appends the body of the request, and responds with the record as it was read back. */
export async function POST(request) {
  const log = connect(new URL(request.url).searchParams.get("log"));
  const topic = await log.createTopic("next");
  await topic.appendAll([{ key: "page", value: await request.text() }]);
  const [record] = await topic.latest(["page"]);
  await log.close();
  return new Response(record.value);
}
