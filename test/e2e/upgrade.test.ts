// @runtimes node

import { testUpgrade } from "./upgrade.ts";

// The last release with a lower feature level.
testUpgrade({ revision: "68f01d7e", featureLevel: 11, refusal: /written by a newer version/ });
