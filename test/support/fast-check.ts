import * as fc from "fast-check";

// Random tests are the same in every run: `SEED=17 node --test FILE` tries others.
fc.configureGlobal({ seed: Number(process.env["SEED"] ?? 1) });

/** Half surrogate pairs are no characters. */
const SURROGATES = { first: 0xd800, count: 0x800 };

/** Any character: as `unit: "binary"` of fast-check, which takes a second to make its tables. */
const CHARACTER = fc.nat(0x10ffff - SURROGATES.count).map(
  (at) => String.fromCodePoint(at < SURROGATES.first ? at : at + SURROGATES.count),
  (character) => {
    const point = String(character).codePointAt(0) ?? 0;
    const at = point < SURROGATES.first ? point : point - SURROGATES.count;
    // What is no character, or several, is not made above: fast-check asks for parts of words such as "__proto__".
    if (String.fromCodePoint(point) !== character || !character.isWellFormed())
      throw new TypeError();
    return at;
  },
);

/** Text of any characters, so many at most. */
export function anyText(maxLength?: number): fc.Arbitrary<string> {
  return fc.string({ unit: CHARACTER, ...(maxLength !== undefined && { maxLength }) });
}

export default fc;
