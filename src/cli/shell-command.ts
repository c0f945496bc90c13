/* Prints command lines that a user can paste into a shell. */

/** Values by the names of flags. `true` is a flag without a value. `false` and `undefined` omit the flag. */
export type Flags = Readonly<Record<string, string | number | boolean | undefined>>;

/** @param command its words, such as `topic delete` */
export function printCommand(command: string, args: readonly string[], flags: Flags = {}): string {
  const options = Object.entries(flags).flatMap(([name, value]) => {
    if (value === undefined || value === false) return [];
    if (value === true) return [`--${name}`];
    return `${value}`.startsWith("-") ? [`--${name}=${value}`] : [`--${name}`, `${value}`];
  });
  const hasDash = args.some((arg) => arg.startsWith("-"));
  const words = hasDash ? [...options, "--", ...args] : [...args, ...options];
  return ["proglog", command, ...words.map(quote)].join(" ");
}

function quote(word: string): string {
  if (/^[\w./-][\w./:,=-]*$/.test(word)) return word;
  if (!/[\p{C}\p{Zl}\p{Zp}]/u.test(word)) return `'${word.replaceAll("'", "'\\''")}'`;
  // A message cannot show these characters as they are.
  const toOctal = (byte: number) => `\\${byte.toString(8).padStart(3, "0")}`;
  return `$'${word.replace(/[^\w./-]+/g, (run) => Array.from(Buffer.from(run), toOctal).join(""))}'`;
}
