/** Generates the Rust client of the tests, if the protos have changed. It needs Cargo and a C compiler. */
import { updateRustClient } from "../../test/system/clients/support/rust-build.ts";

await updateRustClient();
