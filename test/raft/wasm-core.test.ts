// @runtimes bun node

import { WasmCore } from "../../src/raft/wasm-core.ts";
import { RAFT_MODULE } from "../support/raft-core.ts";
import { raftCoreSuite } from "../support/suites/raft-core-suite.ts";
import { seededWorld } from "./core-world.ts";

const core = WasmCore.create(RAFT_MODULE, seededWorld(1));
raftCoreSuite({ name: "etcd's Raft in WebAssembly", core });
