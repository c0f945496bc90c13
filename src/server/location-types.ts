// The types of the settings that say where something is: a server, an archive or keys.

import { parseTarget } from "../archive/stores/target.ts";
import { text } from "../base/setting-types.ts";
import { withoutSecrets } from "../base/url-secrets.ts";
import { checkPath } from "../platform/platform-errors.ts";
import { ZONE } from "../topics/definitions/names.ts";

/** A short name of letters, digits and `._-`; empty means that it is not set. */
export const LABEL = text("NAME", (value) => {
  const name = value.trim();
  if (ZONE.pattern.test(name)) return name;
  throw new RangeError(
    `"${value}" is not a valid name; use up to 64 characters from A-Z a-z 0-9 . _ -`,
  );
});

/** A directory or a bucket; empty: none. */
export const ARCHIVE_PLACE = text("DIR|s3://BUCKET/PREFIX", (value) => {
  if (value !== "") parseTarget(value);
  return value;
});

/** Where keys are published, or a file with them. */
export const FILE_OR_URL = text("FILE|URL", (raw) => {
  const value = raw.trim();
  if (!/^[a-z][a-z0-9+.-]*:\/\//i.test(value)) {
    checkPath(value);
    return value;
  }
  const url = URL.canParse(value) ? new URL(value) : undefined;
  const isHere = /^(?:localhost$|\[::1\]$|127\.)/.test(url?.hostname ?? "");
  if (url?.protocol === "https:" || (url?.protocol === "http:" && isHere)) return value;
  throw new RangeError(`"${withoutSecrets(value)}" is not a secure URL; use https://`);
});
