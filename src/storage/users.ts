/** Counts the users of something, for those who must wait until there are none. */
export class Users {
  count = 0;
  #idle: PromiseWithResolvers<void> | undefined;

  add(): void {
    this.count += 1;
  }

  remove(): void {
    this.count -= 1;
    if (this.count > 0) return;
    this.#idle?.resolve();
    this.#idle = undefined;
  }

  /** Resolves when there are no users; by then there may be new ones. */
  async idle(): Promise<void> {
    if (this.count === 0) return;
    this.#idle ??= Promise.withResolvers();
    await this.#idle.promise;
  }
}
