// @tiers release
// @runtimes node
// @needs git
// @schedule real-timers

import { RELEASES } from "../released/releases.ts";
import { testUpgrade } from "./upgrade.ts";

// An upgrade may skip any number of versions. CI upgrades from the first and the last release, and this from all others.
for (const release of RELEASES.slice(1, -1)) testUpgrade(release);
