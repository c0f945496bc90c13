/** The chat's backend. It keeps no state, so any number of copies can run. README.md says how to start it. */
import { fileURLToPath } from "node:url";
import { serve } from "@hono/node-server";
import { serveStatic } from "@hono/node-server/serve-static";
import { safeValidateUIMessages } from "ai";
import { Hono } from "hono";
import { bodyLimit } from "hono/body-limit";
import { connect } from "proglog";
import { ask, deleteChat, resume, stop, work } from "./chat.ts";
import { signIn, userOf } from "./issuer.ts";

const {
  PROGLOG_SERVERS = "http://localhost:8400",
  PROGLOG_TOKEN = "",
  PORT = "8000",
} = process.env;
const servers = PROGLOG_SERVERS.split(",");
const log = connect(servers, { token: PROGLOG_TOKEN });

const app = new Hono<{ Variables: { user: string } }>();
app.use(bodyLimit({ maxSize: 2 ** 20 }));

app.post("/sign-in", async (c) => {
  const { user, password } = await c.req.parseBody();
  const jwt = await signIn(`${user}`, `${password}`);
  return jwt ? c.json({ user, jwt, servers }) : c.text("The name or the password is wrong.", 401);
});

// The backend's token reaches every key, so the user must come from a verified JWT and from nowhere else.
app.use("/api/*", async (c, next) => {
  const user = await userOf(c.req.header("authorization")?.replace(/^Bearer /, "") ?? "");
  if (user === undefined) return c.text("Sign in first.", 401);
  c.set("user", user);
  return await next();
});

app.post("/api/chat", async (c) => {
  const body = await c.req.json<{ id?: unknown; messages?: unknown }>().catch(() => null);
  const { id, messages } = body ?? {};
  const checked = await safeValidateUIMessages({ messages });
  if (typeof id !== "string" || !/^[\w-]{1,64}$/.test(id) || !checked.success) {
    return c.text("Expected JSON with an id and messages.", 400);
  }
  return await ask(log, c.var.user, id, checked.data);
});

app.get("/api/chat/:id{[\\w-]{1,64}}/stream", (c) => resume(log, c.var.user, c.req.param("id")));

app.post("/api/chat/:id{[\\w-]{1,64}}/stop", async (c) =>
  c.json({ isStopped: await stop(log, c.var.user, c.req.param("id")) }),
);

app.delete("/api/chats/:chat{[\\w-]{1,64}}", async (c) => {
  await deleteChat(log, c.var.user, c.req.param("chat"));
  return c.body(null, 204);
});

// The page loads the client's modules as they are. An application with a bundler does not need this route.
app.get(
  "/proglog/*",
  serveStatic({
    root: fileURLToPath(new URL("..", import.meta.resolve("proglog"))),
    rewriteRequestPath: (path) => path.slice("/proglog".length),
  }),
);
app.get("/", serveStatic({ root: import.meta.dirname }));

serve({ fetch: app.fetch, hostname: "127.0.0.1", port: Number(PORT) }, ({ port }) => {
  console.log(`Open http://localhost:${port}`);
});
await work(log);
