// @tiers ci
// @runtimes node
// @needs git
// @schedule real-timers

import { testUpgrade } from "./upgrade.ts";

// The last release with a lower feature level.
testUpgrade({ revision: "3aef8f58", featureLevel: 15, refusal: /written by a newer version/ });
