/** Refuses a generator function, whose call succeeds without running its body. @throws {TypeError} */
export function checkNoGenerator(callback: object, what: string): void {
  if (Object.prototype.toString.call(callback).endsWith("GeneratorFunction]"))
    throw new TypeError(`Cannot use a generator function as ${what}: a call would not run it`);
}
