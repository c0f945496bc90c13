// @runtimes node

import { testUpgrade } from "./upgrade.ts";

// The last release.
testUpgrade({ revision: "f699abc4", featureLevel: 10, refusal: /written by a newer version/ });
