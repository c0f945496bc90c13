import { FOLDERS as AT_2DF47694 } from "./2df47694/folders.ts";
import { FOLDERS as AT_4B59B1A } from "./4b59b1a/folders.ts";
import { FOLDERS as AT_0486B7D } from "./0486b7d/folders.ts";
import { FOLDERS as AT_B5C9747 } from "./b5c9747/folders.ts";
import { FOLDERS as AT_B06A3A58 } from "./b06a3a58/folders.ts";
import { FOLDERS as AT_CE4060F } from "./ce4060f/folders.ts";
import { FOLDERS as AT_E487D249 } from "./e487d249/folders.ts";
import type { ReleasedFolder } from "./released-folder.ts";

/** The directories of every released version. */
export const FOLDERS: readonly ReleasedFolder[] = [
  ...AT_4B59B1A,
  ...AT_0486B7D,
  ...AT_B5C9747,
  ...AT_CE4060F,
  ...AT_B06A3A58,
  ...AT_E487D249,
  ...AT_2DF47694,
];

/** Every release, oldest first, with the highest feature level that it knows. */
export const RELEASES = [
  { version: "0.1.0", revision: "4b59b1a", featureLevel: 1 },
  { version: "0.2.0", revision: "ed8a2095", featureLevel: 7 },
  { version: "0.3.0", revision: "2df47694", featureLevel: 8 },
  { version: "0.4.0", revision: "b42701d4", featureLevel: 8 },
  { version: "0.5.0", revision: "e9e6049c", featureLevel: 9 },
  { version: "0.6.0", revision: "f699abc4", featureLevel: 10 },
  { version: "0.7.0", revision: "68f01d7e", featureLevel: 11 },
  { version: "0.8.0", revision: "579f2a18", featureLevel: 12 },
  { version: "0.8.1", revision: "bdc1c60e", featureLevel: 12 },
  { version: "0.9.0", revision: "4b74c3e2", featureLevel: 13 },
  { version: "0.10.0", revision: "926748b2", featureLevel: 14 },
  { version: "0.11.0", revision: "3aef8f58", featureLevel: 15 },
  { version: "0.12.0", revision: "e32a5704", featureLevel: 16 },
  { version: "0.12.1", revision: "7e607f83", featureLevel: 16 },
  { version: "0.13.0", revision: "6e8faf32", featureLevel: 17 },
  { version: "0.14.0", revision: "e094275a", featureLevel: 18 },
  { version: "0.15.0", revision: "6909ea15", featureLevel: 18 },
  { version: "0.16.0", revision: "7ff7d8c3", featureLevel: 19 },
  { version: "0.16.1", revision: "87884fab", featureLevel: 19 },
  { version: "0.16.2", revision: "ed1d8d1c", featureLevel: 19 },
  { version: "0.16.3", revision: "7ce0d4bd", featureLevel: 19 },
  { version: "0.16.4", revision: "2d9bee8d", featureLevel: 19 },
  { version: "0.17.0", revision: "1898af73", featureLevel: 20 },
  { version: "0.18.0", revision: "37d99a6e", featureLevel: 21 },
  { version: "0.19.0", revision: "43390f5f", featureLevel: 22 },
  { version: "0.20.0", revision: "4cf9629d", featureLevel: 23 },
  { version: "0.21.0", revision: "688b55fd", featureLevel: 24 },
  { version: "0.22.0", revision: "7864cfcf", featureLevel: 25 },
] as const;

export type Release = (typeof RELEASES)[number];

/** The only release that this version runs beside. Of the others, only the data is tested. */
export const PREVIOUS_RELEASE: Release = RELEASES.at(-1) ?? RELEASES[0];
