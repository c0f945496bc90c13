/** The file `admin-token` has comments around its token. A password field drops or replaces the line breaks between them. */
const IN_FILE = /^#.*(proglog_[\w-]{48})/s;

/** Returns the token in the text of the sign-in field. @throws {RangeError} if that cannot be a token */
export function tokenIn(entered: string): string {
  const text = entered.trim();
  const token = IN_FILE.exec(text)?.[1] ?? text;
  if (/^[!-~]+$/.test(token)) return token;
  throw new RangeError(
    "This is not an access token. Enter only the token, or the whole file admin-token.",
  );
}
