// @tiers ci
// @runtimes node
// @needs git
// @schedule real-timers

import { testUpgrade } from "./upgrade.ts";

// The last release with a lower feature level.
testUpgrade({ revision: "6e8faf32", featureLevel: 17, refusal: /written by a newer version/ });
