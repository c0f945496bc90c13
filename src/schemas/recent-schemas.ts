const SCHEMAS_MAX = 1_000;

/** Keeps a value for the last schema IDs. Binary data that only looks framed can have any number of IDs. */
export class RecentSchemas<Value> {
  readonly #values = new Map<number, Value>();

  get(id: number, create: () => Value): Value {
    const value = this.#values.get(id) ?? create();
    this.#values.set(id, value);
    const [oldest = id] = this.#values.keys();
    if (this.#values.size > SCHEMAS_MAX) this.forget(oldest);
    return value;
  }

  forget(id: number): void {
    this.#values.delete(id);
  }
}
