// Generated from src/base/deferred.ts by "npm run generate -- code". Do not edit.
/** `Promise.withResolvers` for the client, which also runs on Node.js 20. */
export function deferred() {
    let resolve;
    let reject;
    const promise = new Promise((onValue, onError) => {
        resolve = onValue;
        reject = onError;
    });
    return { promise, resolve, reject };
}
