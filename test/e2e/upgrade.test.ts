// @runtimes node

import { testUpgrade } from "./upgrade.ts";

// The last release with a lower feature level.
testUpgrade({ revision: "bdc1c60e", featureLevel: 12, refusal: /written by a newer version/ });
