import type { Page } from "playwright-core";

/** Returns a `fetch` whose requests a page sends, so that the browser's origin and CORS rules apply. Responses stream. */
export function fetchIn(page: Page): typeof fetch {
  return async (url, init) => {
    const request = new Request(url, init);
    const sent = {
      url: request.url,
      method: request.method,
      headers: [...request.headers],
      body: request.body && [...(await request.bytes())],
    };
    const call = await page.evaluateHandle(async ({ url, body, ...rest }) => {
      const response = await fetch(url, { ...rest, body: body && new Uint8Array(body) });
      return { response, reader: response.body?.getReader() };
    }, sent);
    const head = await call.evaluate(({ response: { status, headers } }) => ({
      status,
      headers: [...headers],
    }));
    const cancel = () => call.evaluate(({ reader }) => reader?.cancel()).catch(() => {});
    init?.signal?.addEventListener("abort", cancel);
    const body = new ReadableStream<Uint8Array>({
      async pull(controller) {
        const bytes = await call.evaluate(async ({ reader }) => {
          const value = (await reader?.read())?.value;
          return value && [...value];
        });
        if (bytes === undefined) controller.close();
        else controller.enqueue(new Uint8Array(bytes));
      },
      cancel,
    });
    return new Response(head.status === 204 ? null : body, head);
  };
}
