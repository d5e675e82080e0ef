/**
 * The Debian packages of the container image, and their source. debian-packages.json pins each file by its hash, so that a
 * commit always gives the same image. `npx node packaging/image/debian-packages.ts` pins the current versions, with their
 * security fixes: run it before a release. Both need apt, as on Debian and Ubuntu, but not root.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { extname, join } from "node:path";
import { CACHE } from "../tools.ts";

/** The names that Debian and OCI give to Node's architectures. */
export const ARCHITECTURES = { x64: "amd64", arm64: "arm64" } as const;

const SUITE = "trixie";
/** base-files names the distribution for scanners, and it and gcc-14-base hold the licenses of the others. */
const NAMES = ["base-files", "busybox", "gcc-14-base", "libatomic1", "libc6", "libgcc-s1", "libstdc++6"];
const PINS = join(import.meta.dirname, "debian-packages.json");
const DOWNLOADS = join(CACHE, "image-packages");

interface Pin {
  readonly url: string;
  readonly sha256: string;
  /** The file's name at snapshot.debian.org, which keeps the versions that the mirrors have dropped. */
  readonly sha1: string;
}

/** Returns the path of each package's .deb file, by the package's name. Throws if one cannot be downloaded. */
export function debianPackages(arch: keyof typeof ARCHITECTURES): Map<string, string> {
  return downloadAll(ARCHITECTURES[arch]);
}

/** Returns the path of each file of the source packages, by the file's name. Throws if one cannot be downloaded. */
export function debianSources(): Map<string, string> {
  return downloadAll("source");
}

/** Returns the pins of one of Debian's architectures, or those of "source". */
export function pinsOf(architecture: string): Record<string, Pin> {
  return JSON.parse(readFileSync(PINS, "utf8"))[architecture];
}

function downloadAll(architecture: string): Map<string, string> {
  return new Map(
    Object.entries(pinsOf(architecture)).map(([name, { url, sha256, sha1 }]) => [
      name,
      download([url, `http://snapshot.debian.org/file/${sha1}`], sha256),
    ]),
  );
}

/** Returns the path of the cached file with this hash, which comes from the first URL that has it. */
function download(urls: readonly string[], sha256: string): string {
  const file = join(DOWNLOADS, sha256 + extname(urls[0]!));
  if (existsSync(file) && hashOf(file, "sha256") === sha256) return file;
  mkdirSync(DOWNLOADS, { recursive: true });
  const unfinished = `${file}.${process.pid}`;
  const failures: string[] = [];
  for (const url of urls) {
    // apt verifies the hash, and uses the machine's proxy settings.
    const args = ["-o", "APT::Sandbox::User=root", "download-file", url, unfinished, `SHA256:${sha256}`];
    const { status, stderr, error } = spawnSync("/usr/lib/apt/apt-helper", args, { encoding: "utf8" });
    if (error !== undefined) throw new Error("the image needs apt: build it on Debian or Ubuntu", { cause: error });
    if (status === 0) {
      renameSync(unfinished, file);
      return file;
    }
    for (const rest of [unfinished, `${unfinished}.FAILED`]) rmSync(rest, { force: true });
    failures.push(stderr.trim());
  }
  throw new Error(`a package of ${PINS} cannot be downloaded:\n${failures.join("\n")}`);
}

function hashOf(file: string, algorithm: string): string {
  return createHash(algorithm).update(readFileSync(file)).digest("hex");
}

/**
 * Asks Debian's signed indexes for the current packages of an architecture, and for their source. apt keeps its state in
 * `scratch`, apart from the machine's.
 */
function currentPins(architecture: string, scratch: string): Record<"binary" | "source", Record<string, Pin>> {
  const mirror = "[signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] http://deb.debian.org";
  const archives = [`${mirror}/debian ${SUITE} main\n`, `${mirror}/debian-security ${SUITE}-security main\n`];
  mkdirSync(join(scratch, "lists/partial"), { recursive: true });
  writeFileSync(join(scratch, "sources.list"), archives.map((each) => `deb ${each}deb-src ${each}`).join(""));
  const options = [
    `Dir::Etc::SourceList=${scratch}/sources.list`,
    "Dir::Etc::SourceParts=/dev/null",
    `Dir::State::Lists=${scratch}/lists`,
    "Dir::State::Status=/dev/null",
    `Dir::Cache=${scratch}`,
    `APT::Architecture=${architecture}`,
    `APT::Architectures=${architecture}`,
    "APT::Sandbox::User=root",
    "Acquire::ForceHash=SHA256",
  ].flatMap((option) => ["-o", option]);
  const apt = (...args: string[]): string =>
    execFileSync("apt-get", [...options, ...args], { cwd: scratch, encoding: "utf8" });
  apt("update", "--error-on=any");
  const pinned = (command: string, line: RegExp): Record<string, Pin> =>
    Object.fromEntries(
      [...apt(command, "--print-uris", ...NAMES).matchAll(line)]
        .sort((a, b) => (a[2]! < b[2]! ? -1 : 1))
        .map(([, url, name, sha256]) => [name, { url, sha256, sha1: hashOf(download([url!], sha256!), "sha1") }]),
    );
  return {
    binary: pinned("download", /^'(.*)' ([^_]*)_.* SHA256:(\w+)$/gm),
    source: pinned("source", /^'(.*)' (\S*) .* SHA256:(\w+)$/gm),
  };
}

if (import.meta.main) {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-apt-"));
  try {
    const [amd64, arm64] = [currentPins("amd64", join(scratch, "amd64")), currentPins("arm64", join(scratch, "arm64"))];
    const pins = { amd64: amd64.binary, arm64: arm64.binary, source: { ...amd64.source, ...arm64.source } };
    writeFileSync(PINS, `${JSON.stringify(pins, null, 2)}\n`);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}
