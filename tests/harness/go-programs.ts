/** Compiles the tests' Go programs into a cache outside the checkout, once for each version of their sources. */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync } from "node:fs";
import { homedir } from "node:os";
import { dirname, join } from "node:path";

const CACHE = process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache");

/** Returns the cache path of the program whose Go module is the directory `sources`. */
export function goCachePath(name: string, sources: string): string {
  const hash = createHash("sha256");
  for (const file of readdirSync(sources).sort()) hash.update(readFileSync(join(sources, file)));
  return join(CACHE, "quorate-ci", `${name}-${hash.digest("hex").slice(0, 12)}`);
}

/** Compiles the program unless it is in the cache, and returns its path. */
export function goProgram(name: string, sources: string): string {
  const program = goCachePath(name, sources);
  if (existsSync(program)) return program;
  mkdirSync(dirname(program), { recursive: true });
  const unfinished = `${program}.${process.pid}`;
  execFileSync("go", ["build", "-o", unfinished, "."], { cwd: sources, stdio: ["ignore", "ignore", "pipe"] });
  renameSync(unfinished, program);
  return program;
}
