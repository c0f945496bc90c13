const MASK = "***";

/**
 * Returns an address for printing, without its credentials and its query, either of which may be a secret. The address
 * may be malformed, as in an error message, so a password may contain any character.
 */
export function withoutSecrets(address: string): string {
  const [scheme = ""] = /^\s*[a-z][a-z\d+.-]*:\/\//i.exec(address) ?? [];
  // Without a scheme, only a colon tells credentials from a path that contains "@".
  const credentials = scheme === "" ? /^[^/\\]*:(?![\\/]).*@/s : /^(?:[^/]*:.*|[^/]*)@/s;
  const rest = address.slice(scheme.length).replace(credentials, `${MASK}@`);
  return scheme + (scheme === "" ? rest : rest.replace(/\?.+/s, `?${MASK}`));
}
