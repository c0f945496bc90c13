// Generated from src/sdk/schedules/cron-syntax.ts by "npm run generate -- code". Do not edit.
/** Rewrites the parts of the shared grammar (docs/reference/schedules.md) that croner refuses. */
const NICKNAMES = new Map([
    ["@yearly", "0 0 1 1 *"],
    ["@annually", "0 0 1 1 *"],
    ["@monthly", "0 0 1 * *"],
    ["@weekly", "0 0 * * 0"],
    ["@daily", "0 0 * * *"],
    ["@midnight", "0 0 * * *"],
    ["@hourly", "0 * * * *"],
]);
const FIELDS = [
    { min: 0, max: 59, size: 60 },
    { min: 0, max: 23, size: 24 },
    { min: 1, max: 31, size: 31 },
    {
        min: 1,
        max: 12,
        size: 12,
        names: "jan feb mar apr may jun jul aug sep oct nov dec".split(" "),
    },
    { min: 0, max: 7, size: 7, names: "sun mon tue wed thu fri sat".split(" ") },
];
/** @param expression has single spaces between its fields */
export function toCronerFields(expression) {
    const texts = (NICKNAMES.get(expression.toLowerCase()) ?? expression).split(" ");
    return texts.map((text, at) => {
        const field = FIELDS[at];
        return field === undefined ? text : text.replace(/[^,]+/g, (term) => rewrite(term, field));
    });
}
/** Leaves other syntax and invalid values for croner to judge. */
function rewrite(term, field) {
    const { min, max, size } = field;
    const [, first, last, stepText] = /^(\*|\w+)(?:-(\w+))?(?:\/(\d+))?$/.exec(term) ?? [];
    const step = Math.min(Number(stepText ?? 1), size);
    if (first === undefined || step === 0)
        return term;
    const [from, to] = [numberOf(first, field), numberOf(last ?? first, field)];
    if (from > to) {
        const length = Math.floor((to + size - from) / step) + 1;
        return Array.from({ length }, (_, at) => min + ((from - min + at * step) % size)).join();
    }
    if (stepText === undefined)
        return term;
    const isOpenEnded = last === undefined && !Number.isNaN(from);
    return `${isOpenEnded ? `${from}-${max}` : term.split("/")[0]}/${step}`;
}
/** NaN if the text is no value of the field. */
function numberOf(text, { min, max, names = [] }) {
    const value = /^\d+$/.test(text) ? Number(text) : min + names.indexOf(text.toLowerCase());
    return value >= min && value <= max ? value : Number.NaN;
}
