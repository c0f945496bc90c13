/** The programs and privileges that tests need beyond `npm ci`: how to detect each one, and where to get it. */
import { spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { basename, delimiter, join, resolve } from "node:path";
import { FakeClock } from "../../test/support/child-process/cluster-clock.ts";
import { PREVIOUS_RELEASE } from "../../test/system/released/releases.ts";

/** `npm run test:setup` installs everything here, except for Debian's packages. */
export const TOOLS_DIR = resolve("dist/tools");
export const TOOLS_BIN = join(TOOLS_DIR, "bin");

/** The PATH of the tests. Debian leaves /usr/sbin, which has nginx and mkfs, out of an ordinary user's PATH. */
export const TEST_PATH = [process.env["PATH"], TOOLS_BIN, "/usr/sbin"].join(delimiter);

/** Where Debian installs the C library for arm64 on other processors. */
export const ARM64_ROOT = "/usr/aarch64-linux-gnu";

export type Source =
  | { readonly debian: readonly string[] }
  /** A package of Debian that is only unpacked, because its installation would start a server. */
  | { readonly unpack: string }
  | { readonly condaForge: string }
  | { readonly goPackage: string }
  /** How the user installs a program that `npm run test:setup` cannot install. The steps that need it are optional. */
  | { readonly manual: string }
  /** How the user provides a requirement that is not a program. */
  | { readonly instruction: string };

export interface Program {
  /** The executables that must be on the PATH. The default is the name of the program. */
  readonly commands?: readonly string[];
  /** A condition that must hold as well. */
  readonly isUsable?: () => boolean;
  readonly source: Source;
}

const debian = (...packages: string[]): Source => ({ debian: packages });

/** A program that the user installs from GitHub. @param command starts it, unless it is a single executable */
function released(repository: string, tag: string, command?: string): Source {
  const file =
    command === undefined ? "the executable" : `a shell script with the line "exec ${command}"`;
  return {
    manual: `Install https://github.com/${repository}/releases/tag/${tag}, and save ${file} as dist/tools/bin/${basename(repository)}.`,
  };
}

const TABLE = {
  actionlint: { source: { condaForge: "actionlint=1.7" } },
  cargo: { source: { manual: "Install Rust 1.100 or later with rustup." } },
  cc: { source: debian("gcc", "libc6-dev") },
  certutil: { commands: ["certutil", "pk12util"], source: debian("libnss3-tools") },
  chromium: {
    commands: [],
    isUsable: () => findChromium() !== undefined,
    source: debian("chromium-headless-shell"),
  },
  curl: { source: debian("curl") },
  "docker-compose": { source: { condaForge: "docker-compose" } },
  dpkg: { source: debian("dpkg") },
  etcd: { source: { condaForge: "etcd=3.4.16" } },
  faketime: {
    commands: [],
    isUsable: () => FakeClock.whyNot() === undefined,
    source: debian("libfaketime"),
  },
  firefox: {
    commands: [],
    isUsable: () => findFirefox() !== undefined,
    source: debian("firefox-esr"),
  },
  fish: { source: debian("fish") },
  garage: { source: { condaForge: "garage=2.2" } },
  geckodriver: { source: { condaForge: "geckodriver" } },
  git: {
    isUsable: () => succeeds("git", "cat-file", "-e", PREVIOUS_RELEASE.revision),
    source: { instruction: 'Use a clone with the whole history ("git fetch --unshallow").' },
  },
  go: {
    commands: ["go", "gofmt"],
    isUsable: () => hasVersion("1.27", "go", "version"),
    source: { instruction: "Install Go 1.27 or later." },
  },
  grpcurl: { source: { condaForge: "grpcurl=1.9" } },
  haproxy: { source: debian("haproxy") },
  helm: { source: { condaForge: "kubernetes-helm" } },
  ip: { source: debian("iproute2") },
  java: {
    commands: ["java", "javac", "mvn"],
    isUsable: () => hasVersion("25", "java", "--version"),
    source: { instruction: "Install JDK 25 and Maven 3.10, or later versions." },
  },
  jq: { source: debian("jq") },
  kafdrop: {
    source: released("obsidiandynamics/kafdrop", "4.2.0", "java -jar /PATH/TO/kafdrop-4.2.0.jar"),
  },
  kafkactl: { source: released("deviceinsight/kafkactl", "v5.20.0") },
  karapace: { source: released("Aiven-Open/karapace", "6.2.0", "/PATH/TO/python3.12 -m karapace") },
  kcat: { source: debian("kcat") },
  kminion: { source: released("redpanda-data/kminion", "v2.3.5") },
  kubeconform: { source: { goPackage: "github.com/yannh/kubeconform/cmd/kubeconform@v0.8.0" } },
  kubernetes: {
    commands: ["kube-apiserver", "kube-controller-manager"],
    source: { condaForge: "kubernetes-server=1.34.3" },
  },
  mkfs: {
    commands: ["mkfs.ext4", "mkfs.xfs", "mkfs.btrfs"],
    source: debian("e2fsprogs", "xfsprogs", "btrfs-progs"),
  },
  musl: {
    commands: [],
    isUsable: () => existsSync("/lib/ld-musl-x86_64.so.1"),
    source: debian("musl"),
  },
  nginx: { source: debian("nginx") },
  openssl: { source: debian("openssl") },
  pgbouncer: { source: debian("pgbouncer") },
  postgres: {
    commands: ["pg_config", "psql"],
    isUsable: () => succeeds("sh", "-c", 'test -x "$(pg_config --bindir)/pg_ctl"'),
    source: debian("postgresql"),
  },
  promtool: { commands: ["promtool", "prometheus"], source: { unpack: "prometheus" } },
  python: {
    commands: ["python3"],
    isUsable: () =>
      hasVersion("3.15", "python3", "-c", "import ensurepip, pip, sys; print(sys.version)"),
    source: { instruction: "Install Python 3.15 or later, with pip and venv." },
  },
  qemu: {
    commands: ["qemu-aarch64", "qemu-x86_64"],
    isUsable: () => existsSync(join(ARM64_ROOT, "lib/libgcc_s.so.1")),
    source: debian("qemu-user", "libc6-arm64-cross", "libgcc-s1-arm64-cross"),
  },
  root: {
    commands: ["mount", "unshare"],
    isUsable: () => succeeds("unshare", "--mount", "--net", "true"),
    source: { instruction: "Run the tests as root on Linux, for mounts and namespaces." },
  },
  // The `script` of other systems takes different flags.
  script: { isUsable: () => process.platform === "linux", source: debian("bsdutils") },
  systemd: {
    commands: [],
    isUsable: () => existsSync("/usr/lib/systemd/systemd"),
    source: debian("systemd"),
  },
  "systemd-analyze": { source: debian("systemd") },
  webkit: {
    commands: ["WebKitWebDriver", "xvfb-run"],
    source: debian("webkit2gtk-driver", "xvfb", "xauth"),
  },
  // Bun does not start in Wine 8, which Debian 12 has.
  wine: {
    isUsable: () => succeeds("sh", "-c", "wine --version | grep -q '^wine-[1-9][0-9]'"),
    source: {
      manual: "Install Wine 10 or later, such as the packages wine and wine64 of Debian 13.",
    },
  },
  zsh: { source: debian("zsh") },
} satisfies Record<string, Program>;

export type ProgramName = keyof typeof TABLE;

export const PROGRAMS: Readonly<Record<ProgramName, Program>> = TABLE;

export const PROGRAM_NAMES = Object.keys(PROGRAMS) as ProgramName[];

export function commandsOf(name: ProgramName): readonly string[] {
  return PROGRAMS[name].commands ?? [name];
}

export function isOptional(name: ProgramName): boolean {
  return "manual" in PROGRAMS[name].source;
}

/** Whether a step is left out because this machine lacks an optional program. Such a step neither passes nor fails. */
export function lacksOptional({ needs }: { readonly needs: readonly ProgramName[] }): boolean {
  return findMissing(needs.filter(isOptional)).length > 0;
}

/** Returns those of `names` that this machine lacks, each one once. */
export function findMissing(names: readonly ProgramName[]): ProgramName[] {
  const isPresent = (name: ProgramName) =>
    commandsOf(name).every((command) => findCommand(command) !== undefined) &&
    (PROGRAMS[name].isUsable?.() ?? true);
  return [...new Set(names)].filter((name) => !isPresent(name));
}

/** Returns the path of an executable on {@link TEST_PATH}. */
export function findCommand(command: string): string | undefined {
  return TEST_PATH.split(delimiter)
    .map((directory) => join(directory, command))
    .find((path) => existsSync(path));
}

/** The variable CHROMIUM selects a browser. Otherwise the headless shell is preferred, because it uses less CPU time. */
export function findChromium(): string | undefined {
  return (
    process.env["CHROMIUM"] ?? findCommand("chromium-headless-shell") ?? findCommand("chromium")
  );
}

/** The variable FIREFOX selects a browser. */
export function findFirefox(): string | undefined {
  return process.env["FIREFOX"] ?? findCommand("firefox-esr") ?? findCommand("firefox");
}

/** Whether the first version number that a command prints is `oldest` or a later one. */
function hasVersion(oldest: string, command: string, ...args: string[]): boolean {
  const { stdout } = spawnSync(command, args, { env: { ...process.env, PATH: TEST_PATH } });
  const [version = "0"] = /\d+(\.\d+)*/.exec(String(stdout)) ?? [];
  return version.localeCompare(oldest, "en", { numeric: true }) >= 0;
}

function succeeds(command: string, ...args: string[]): boolean {
  return spawnSync(command, args, { env: { ...process.env, PATH: TEST_PATH } }).status === 0;
}
