// Generated from src/sdk/callbacks.ts by "npm run generate -- code". Do not edit.
/** Refuses a generator function, whose call succeeds without running its body. @throws {TypeError} */
export function checkNoGenerator(callback, what) {
    if (Object.prototype.toString.call(callback).endsWith("GeneratorFunction]"))
        throw new TypeError(`Cannot use a generator function as ${what}: a call would not run it`);
}
