import { load } from "./sources.js";

export const { simulate } = await load("testing/simulate.ts");
