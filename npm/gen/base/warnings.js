// Generated from src/base/warnings.ts by "npm run generate -- code". Do not edit.
/** A program that passes its data as options must not fill the memory or the console. */
const SUBJECTS_MAX = 100;
/**
 * Returns a function that writes a warning to the console, once for each `subject`. Each kind of warning has its own
 * function, so that a flood of one kind does not silence the others.
 */
export function warningOnce() {
    const warned = new Set();
    return (subject, details = "") => {
        if (warned.has(subject) || warned.size === SUBJECTS_MAX)
            return;
        warned.add(subject);
        console.warn(`proglog: ${subject}${details}`);
    };
}
