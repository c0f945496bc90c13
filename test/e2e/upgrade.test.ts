// @runtimes node

import { testUpgrade } from "./upgrade.ts";

// The last release with a lower feature level.
testUpgrade({ revision: "4b74c3e2", featureLevel: 13, refusal: /written by a newer version/ });
