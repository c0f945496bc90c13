// @tiers ci
// @runtimes node
// @needs git
// @schedule real-timers

import { testUpgrade } from "./upgrade.ts";

// The first release, 0.1.0.
testUpgrade({ revision: "4b59b1a", featureLevel: 1, refusal: /unknown version/ });
