/** Packages that only the console has, which `npm run generate -- code` bundles. For npm, they are development dependencies. */
export const IN_CONSOLE = [
  ...["@connectrpc/connect-web", "@preact/signals", "@preact/signals-core"],
  ...["preact", "uplot"],
];
