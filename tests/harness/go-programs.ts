/** Compiles the tests' Go programs into a cache outside the checkout, once for each version of their sources. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync } from "node:fs";
import { dirname, join } from "node:path";
import { CACHE } from "../../packaging/tools.ts";
import { unless, without } from "./programs.ts";

const DOWNLOAD_TIMEOUT_MS = 60_000;

/**
 * For the option `skip`: false if the program is compiled or can be, else why not. Downloads its modules. With
 * QUORATE_REQUIRE_GO=1, it is always false, so that the tests fail instead.
 */
export function withoutGoProgram(name: string, sources: string): string | false {
  if (process.env.QUORATE_REQUIRE_GO === "1" || existsSync(goCachePath(name, sources))) return false;
  // This does not compile, because a compile error has to fail the tests.
  const download = (): unknown =>
    execFileSync("go", ["list", "-deps", "."], { cwd: sources, stdio: "pipe", timeout: DOWNLOAD_TIMEOUT_MS });
  return without("go 1.27") || unless(download, `the Go modules of ${name} cannot be downloaded`);
}

/** Returns the cache path of the program whose Go module is the directory `sources`. */
function goCachePath(name: string, sources: string): string {
  const hash = createHash("sha256");
  for (const file of readdirSync(sources).sort()) hash.update(readFileSync(join(sources, file)));
  return join(CACHE, `${name}-${hash.digest("hex").slice(0, 12)}`);
}

/** Compiles the program unless it is in the cache, and returns its path. */
export function goProgram(name: string, sources: string): string {
  const program = goCachePath(name, sources);
  if (existsSync(program)) return program;
  mkdirSync(dirname(program), { recursive: true });
  const unfinished = `${program}.${process.pid}`;
  execFileSync("go", ["build", "-buildvcs=false", "-o", unfinished, "."], {
    cwd: sources,
    stdio: ["ignore", "ignore", "pipe"],
  });
  renameSync(unfinished, program);
  return program;
}
