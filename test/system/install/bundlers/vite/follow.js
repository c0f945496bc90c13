/** Follows the topic "vite", and shows the values of its records in the page. */
export async function follow(log) {
  for await (const record of log.topic("vite").read({ follow: true })) {
    document.body.append(`${await new Response(record.value).text()};`);
  }
}
