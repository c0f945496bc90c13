// @runtimes node

import { testUpgrade } from "./upgrade.ts";

// The last release.
testUpgrade({ revision: "e9e6049c", featureLevel: 9, refusal: /written by a newer version/ });
