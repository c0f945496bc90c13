// Starts proglog from its sources; the published package has another start.js.
import { load, useCache } from "./sources.js";

useCache();
load("main.ts");
