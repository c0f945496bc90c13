/* Loaded before a server, whose replicas then miss every conflict of a condition over keys. */
import { ConflictWindow } from "../../../src/topics/keys/conflict-window.ts";

ConflictWindow.prototype.latest = () => undefined;
