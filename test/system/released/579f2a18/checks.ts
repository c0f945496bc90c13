import type { Checks } from "../session.ts";

/*
 * Release 0.8.0, revision 579f2a18, wrote these fixtures at feature level 12, with a continuous archive. `crash.tar.gz` is a
 * data directory after SIGKILL: the topics `first` and `first-copy` are in checkpoints, and `second` and `second-copy` only
 * in the journal. In `first` and `second`, compaction erased a delayed record of the key `gone` together with its copy. The
 * other two were restored from the archive before it had followed that compaction. `jobs` has 5,000 record IDs, so its
 * archive keeps the state in an object of its own.
 */

/** For the opened data directory and for the restored archive. */
export const COMMON_CHECKS: Checks = {
  async *"record IDs of both halves"(session) {
    for (const id of ["first", "second", "third"])
      await session.cli("produce", "jobs", "-m", `again ${id}`, "--id", id);
    yield session.cli("consume", "jobs", "--offset", "4999");
  },
  async *"the last values of the keys"(session) {
    for (const topic of ["first", "second", "first-copy", "second-copy"]) {
      const newest = ["--newest-first", "--count", "1"];
      for (const key of ["kept", "other"])
        yield session.cli("consume", topic, "--key", key, ...newest);
    }
  },
};

export const OPENED_CHECKS: Checks = {
  async *"a new group does not receive an erased copy"(session) {
    for (const topic of ["first", "second"]) {
      await session.cli("group", "create", topic, "new");
      yield (await session.cli("consume", topic, "--group", "new")).toSorted();
    }
  },
  async *"the cluster remembers its archive"(session) {
    const { stdout, stderr } = await session.tryCli("cluster", "status");
    yield `${/without --archive/.test(`${stdout}${stderr}`)}`;
  },
};

export const RESTORED_CHECKS: Checks = {};
