/*
 * Escapes text that came from outside before a person reads it. A terminal obeys control characters: an escape sequence
 * can move the cursor, hide lines or rename the window. Escapes are written as in JSON, `\u001b`, so escaped JSON is
 * still JSON with the same value.
 */

/** C0, DEL, C1, the line and paragraph separators, and the characters that change the direction of text. */
const CONTROLS = /[\p{Cc}\u2028\u2029\p{Bidi_Control}]/gu;

/** Escapes all control characters, so that the text stays on one line. */
export function visibleLine(text: string): string {
  return text.replaceAll(CONTROLS, toEscape);
}

/** Escapes control characters other than tabs and line feeds. */
export function visibleText(text: string): string {
  return text.replaceAll(CONTROLS, (char) =>
    char === "\t" || char === "\n" ? char : toEscape(char),
  );
}

function toEscape(char: string): string {
  return `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;
}
