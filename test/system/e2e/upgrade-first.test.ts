// @tiers ci
// @runtimes node
// @needs git
// @schedule real-timers

import { RELEASES } from "../released/releases.ts";
import { testUpgrade } from "./upgrade.ts";

testUpgrade(RELEASES[0]);
