/* Loaded before a server, whose replicas then miss every conflict of a condition over keys. */
import { ConflictWindow } from "../../../src/topics/conflict-window.ts";

ConflictWindow.prototype.latest = () => undefined;
