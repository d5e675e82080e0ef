/**
 * What the tests of `npm run test:platforms` share. They run the files of a release as its users do, so they are slow, and
 * most need root and `npm run programs -- platforms`. Importing this module puts those programs on PATH.
 */
import { execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { firstMissing, HOW_TO_INSTALL, usePinnedTools } from "../../packaging/tools.ts";

export { VERSION } from "../../packaging/publication.ts";
export { CACHE } from "../../packaging/tools.ts";

export const ROOT: string = join(import.meta.dirname, "../..");
const BUILT = join(ROOT, "node_modules/.cache/quorate-release");
/** The files that a release is made of. */
const SOURCES = ["{dist,packaging}/**", "build/*", "package{,-lock}.json", "{CHANGELOG,README}.md", "LICENSE"];

usePinnedTools();

/** For the option `skip` of a test: false if all these programs are on PATH, else the reason to skip it. */
export function withoutTools(...programs: readonly string[]): string | false {
  const missing = firstMissing(programs);
  return missing !== undefined && `${missing} is not installed; ${HOW_TO_INSTALL}`;
}

/** For the option `skip`: false for root on Linux, else the reason to skip the test. */
export function withoutRoot(): string | false {
  return (process.platform !== "linux" || process.getuid?.() !== 0) && "it needs root on Linux";
}

/**
 * Returns the directory that `npm run release -- PART` writes: that part's files, and SHA256SUMS. Do not change them: the
 * part is built again only when its sources change. Throws if the build fails.
 *
 *   join(artifact("archive-x64"), `quorate-${VERSION}-linux-x64.tar.gz`)
 */
export function artifact(part: string): string {
  execFileSync(process.execPath, [join(ROOT, "build/build.js")], { stdio: ["ignore", 2, 2] });
  const versions = join(BUILT, part);
  const directory = join(versions, hashOfSources());
  if (existsSync(directory)) return directory;
  mkdirSync(versions, { recursive: true });
  for (const name of readdirSync(versions)) {
    if (!name.includes(".")) rmSync(join(versions, name), { recursive: true, force: true });
  }
  const unfinished = `${directory}.${process.pid}`;
  try {
    execFileSync(process.execPath, [join(ROOT, "packaging/release.ts"), part, "--out", unfinished], { stdio: "pipe" });
    if (!existsSync(directory)) renameSync(unfinished, directory);
  } finally {
    rmSync(unfinished, { recursive: true, force: true });
  }
  return directory;
}

/** Like {@link artifact}, for these parts of the earlier release with this commit. */
export function earlierArtifacts(commit: string, ...parts: readonly string[]): string {
  const directory = join(BUILT, ["locked", commit, ...parts].join("_"));
  if (existsSync(join(directory, "SHA256SUMS"))) return directory;
  rmSync(directory, { recursive: true, force: true });
  const checkout = mkdtempSync(join(tmpdir(), "quorate-earlier-"));
  const options = { cwd: checkout, stdio: "pipe" } as const;
  try {
    execFileSync("git", ["clone", "--shared", "--no-checkout", ROOT, "."], options);
    execFileSync("git", ["checkout", commit], options);
    // The release bundles koffi's JavaScript, which loads only the native module of the same version: that of its lock file.
    execFileSync("npm", ["ci", "--prefer-offline", "--no-audit", "--no-fund"], options);
    execFileSync(process.execPath, ["packaging/release.ts", ...parts, "--out", directory], options);
  } finally {
    rmSync(checkout, { recursive: true, force: true });
  }
  return directory;
}

function hashOfSources(): string {
  const hash = createHash("sha256");
  for (const name of globSync(SOURCES, { cwd: ROOT }).sort()) {
    const path = join(ROOT, name);
    if (name !== "dist/compiled-from" && statSync(path).isFile()) hash.update(`${name}\0`).update(readFileSync(path));
  }
  return hash.digest("hex").slice(0, 16);
}

export interface WebServer {
  /** Such as "http://127.0.0.1:40123", without a slash at the end. */
  readonly url: string;
  close(): void;
}

/**
 * Serves a directory over HTTP from another process, so that the test may block while a command downloads. Needs python3.
 *
 * @param prefix a command that runs the server, such as ["ip", "netns", "exec", NAME]
 */
export async function serveDirectory(
  directory: string,
  { host = "127.0.0.1", prefix = [] }: { host?: string; prefix?: readonly string[] } = {},
): Promise<WebServer> {
  const words = [...prefix, "python3", "-u", "-m", "http.server", "--bind", host, "--directory", directory, "0"];
  const server = spawn(words[0]!, words.slice(1), { stdio: ["ignore", "pipe", "ignore"] });
  const close = (): void => void server.kill();
  process.once("exit", close);
  const [line] = await once(createInterface(server.stdout), "line", { signal: AbortSignal.timeout(60_000) });
  return { url: `http://${host}:${/ port (\d+)/.exec(line)![1]}`, close };
}
