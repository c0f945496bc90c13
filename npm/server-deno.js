import { load } from "./sources.js";

export const { startServer } = await load("server/start-server.ts");
