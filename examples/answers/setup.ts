/** Creates the topic and the grants with an administrator's token, and prints a token for server.ts. */
import { connect } from "proglog";
import { createAdmin } from "proglog/admin";

const { PROGLOG_SERVERS = "http://localhost:8400", PROGLOG_TOKEN = "" } = process.env;
const log = connect(PROGLOG_SERVERS.split(","), { token: PROGLOG_TOKEN, waitForServer: true });
const admin = createAdmin(log);

await admin.createTopic("chats", { retentionAge: "7d", ifExists: "update" });

// Every signed-in user can read and append the keys that begin with their name, and no others.
await admin.grantAccess("jwt:*", [{ actions: ["read", "append"], topic: "chats", key: "{sub}/*" }]);

const hasToken = (await admin.listTokens()).some(({ name }) => name === "chat-backend");
const { secret } = hasToken
  ? await admin.replaceToken("chat-backend")
  : await admin.createToken("chat-backend", {
      grants: [{ actions: ["produce", "read"], topic: "chats" }],
    });
console.log(secret);
await log.close();
