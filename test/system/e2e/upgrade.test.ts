// @tiers ci
// @runtimes node
// @needs git
// @schedule real-timers

import { RELEASES } from "../released/releases.ts";
import { testUpgrade } from "./upgrade.ts";

for (const last of RELEASES.slice(-1)) testUpgrade(last);
