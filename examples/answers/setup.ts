/** Creates the topic, the queue and the grants with an administrator's token, and prints a token for server.ts. */
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";

const { PROGLOG_SERVERS = "http://localhost:8400", PROGLOG_TOKEN = "" } = process.env;
const log = connect(PROGLOG_SERVERS.split(","), { token: PROGLOG_TOKEN, waitForServer: true });
const admin = createAdmin(log);

// A tombstone hides the earlier records of its key at once, and the servers remove them from the topic's files within an hour.
const erasing = { compactionMaxLag: "1h" };
await admin.createTopic("chats", {
  ...erasing,
  retentionAge: "7d",
  ifExists: "update",
});

// Users cannot reach this topic, so they can neither forge a job nor stop that of another user.
await log.createQueue("prompts", "answerers", {
  retryFor: "1m",
  retention: "1d",
  afterDeadLetter: "continue",
});
// A job contains the messages of its chat.
await admin.updateTopic("prompts", erasing);

// Every signed-in user can read and append the keys that begin with their name, and no others.
await admin.grantAccess("jwt:*", [{ actions: ["read", "append"], topic: "chats", key: "{sub}/*" }]);

const hasToken = (await admin.listTokens()).some(({ name }) => name === "chat-backend");
if (hasToken) await admin.revokeToken("chat-backend");
const { secret } = await admin.createToken("chat-backend", {
  grants: [
    { actions: ["read", "append", "delete"], topic: "chats" },
    { actions: ["append", "delete", "consume"], topic: "prompts" },
  ],
});
console.log(secret);
await log.close();
