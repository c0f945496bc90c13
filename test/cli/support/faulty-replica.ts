/* Load this with `node --import` to get a server with a bug: its replicas refuse every batch of two records. */

import { editSources } from "../../support/edited-sources.ts";

editSources([
  [
    "src/topics/state/partition-state.ts",
    "const { expectedNextOffset, unchanged, annotations } = command;",
    "const { unchanged, annotations } = command;\n" +
      "const expectedNextOffset = command.recordCount === 2 ? 1e9 : command.expectedNextOffset;",
  ],
]);
