export interface ChangeWatcher {
  /** It may be called while an entry is applied, so it must neither throw nor use the topic. */
  onChanged(): void;
}

/**
 * Tells readers that what they know about a replica may be out of date: it has applied an entry or a snapshot, its leader
 * or its freshness has changed, or it was closed. It has no reference to the replica, so a reader may keep it indefinitely.
 */
export class PartitionChanges {
  #revision = 0;
  /** Most replicas have none. */
  #watchers: Set<ChangeWatcher> | undefined;

  get revision(): number {
    return this.#revision;
  }

  note(): void {
    this.#revision += 1;
    const watchers = this.#watchers;
    if (watchers === undefined) return;
    this.#watchers = undefined;
    for (const watcher of watchers) watcher.onChanged();
  }

  /** Calls the watcher once, at the first change after `revision`; at once if there has been one. */
  watch(revision: number, watcher: ChangeWatcher): void {
    if (revision === this.#revision) {
      this.#watchers ??= new Set();
      this.#watchers.add(watcher);
    } else {
      watcher.onChanged();
    }
  }

  unwatch(watcher: ChangeWatcher): void {
    this.#watchers?.delete(watcher);
  }
}
