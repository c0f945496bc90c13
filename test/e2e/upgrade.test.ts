// @runtimes node

import { testUpgrade } from "./upgrade.ts";

// The last release with a lower feature level.
testUpgrade({ revision: "926748b2", featureLevel: 14, refusal: /written by a newer version/ });
