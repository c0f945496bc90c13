import { globSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";

const ORIGIN = "http://site.invalid";

/** Lists the links, images and scripts of a built site whose file or anchor is missing. Other hosts are not checked. */
export function deadLinks(dir: string, base: string): string[] {
  const pages = new Map(
    globSync("**/*.html", { cwd: dir }).map((name) => [
      name,
      readFileSync(join(dir, name), "utf8"),
    ]),
  );
  const exists = ({ origin, pathname, hash }: URL) => {
    if (origin !== ORIGIN) return true;
    if (!pathname.startsWith(base)) return false;
    const name = decodeURI(pathname).replace(/\/$/, "/index.html").slice(base.length);
    const html = pages.get(name);
    if (html === undefined) return statSync(join(dir, name), { throwIfNoEntry: false })?.isFile();
    return hash === "" || html.includes(` id="${decodeURI(hash.slice(1))}"`);
  };
  return [...pages].flatMap(([name, html]) =>
    [...html.matchAll(/<(?:a|img|link|script)\b[^>]*? (?:href|src)="([^"]*)"/g)]
      .filter(([, target = ""]) => !exists(new URL(target, ORIGIN + base + name)))
      .map(([, target]) => `${name}: ${target}`),
  );
}
