// @tiers ci
// @runtimes node
// @needs git
// @schedule real-timers

import { testUpgrade } from "./upgrade.ts";

// The last release with a lower feature level.
testUpgrade({ revision: "6909ea15", featureLevel: 18, refusal: /written by a newer version/ });
