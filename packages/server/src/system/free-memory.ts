/**
 * Measures how much more memory this process and its children can use before the Linux OOM killer acts: the minimum
 * that is left on the host, in the process's cgroup, and in its ancestor cgroups. The page cache counts as free,
 * because the kernel reclaims it first. Node's process.availableMemory() counts it as used, and ignores ancestors.
 *
 * The files are those of the kernel's admin-guide/cgroup-v2.rst and admin-guide/cgroup-v1/memory.rst.
 */
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { nullOnError } from "@quorate/platform";

export interface FreeMemory {
  readonly freeBytes: number;
  readonly limitBytes: number;
  readonly limitedBy: "machine" | "cgroup";
}

interface FreeMemoryOptions {
  readonly withCgroupSwap?: boolean;
}

/**
 * Yields the path of each file that it needs, and is resumed with the text. That is "" for a file that cannot be read:
 * which ones can depends on the kernel and the container.
 */
type Reading<Result> = Generator<string, Result, string>;

/**
 * A memory limit of this size or more means that there is no limit. For a cgroup without a limit, cgroup v1 reports a
 * value of nearly 2^63.
 */
const NO_LIMIT_BYTES = 2 ** 60;

/**
 * Returns the free memory under the tightest limit, or null without /proc. `root` is the directory that contains proc/
 * and sys/. With `withCgroupSwap`, a cgroup's free memory includes the swap that it may use. Never rejects.
 */
export async function freeMemory(root = "/", options: FreeMemoryOptions = {}): Promise<FreeMemory | null> {
  const reading = ofTightestLimit(root, options);
  let step = reading.next();
  while (!step.done) {
    const text = await readFile(step.value, "utf8").catch(() => "");
    step = reading.next(text);
  }
  return step.value;
}

/** Like {@link freeMemory}, for a caller that allocates too fast to wait. It blocks for up to a few milliseconds. */
export function freeMemorySync(root = "/", options: FreeMemoryOptions = {}): FreeMemory | null {
  const reading = ofTightestLimit(root, options);
  let step = reading.next();
  while (!step.done) {
    const path = step.value;
    const text = nullOnError(() => readFileSync(path, "utf8")) ?? "";
    step = reading.next(text);
  }
  return step.value;
}

function* ofTightestLimit(root: string, { withCgroupSwap = false }: FreeMemoryOptions): Reading<FreeMemory | null> {
  const machine = yield join(root, "proc/meminfo");
  const swapBytes = withCgroupSwap ? 1024 * (fieldOf(machine, "SwapFree:") ?? 0) : 0;

  const groups = yield join(root, "proc/self/cgroup");
  const v1 = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(.*)$/m.exec(groups)?.[1];
  const v2 = /^0::(.*)$/m.exec(groups)?.[1];
  const found = [ofMachine(machine)];
  const mount = join(root, v1 === undefined ? "sys/fs/cgroup" : "sys/fs/cgroup/memory");
  const names = (v1 ?? v2 ?? "").split("/").filter((name) => name !== "" && name !== "..");
  // Check the process's cgroup and each ancestor up to the root. In a container, the reported cgroup path may be the
  // host's and not exist, because the container's own cgroup is mounted as the root.
  for (let depth = names.length; depth >= 0; depth--) {
    found.push(yield* (v1 === undefined ? ofV2 : ofV1)(join(mount, ...names.slice(0, depth)), swapBytes));
  }
  return found.filter((each) => each !== null).sort((a, b) => a.freeBytes - b.freeBytes)[0] ?? null;
}

function ofMachine(text: string): FreeMemory | null {
  const [total, available, swap] = ["MemTotal:", "MemAvailable:", "SwapFree:"].map((name) => fieldOf(text, name));
  if (total === undefined || available === undefined) return null;
  return { freeBytes: 1024 * (available + (swap ?? 0)), limitBytes: 1024 * total, limitedBy: "machine" };
}

/**
 * Returns the free memory of a cgroup v2. memory.high counts as a limit too. Exceeding it kills no process, but the
 * kernel then throttles the whole cgroup, including the member.
 */
function* ofV2(directory: string, swapBytes: number): Reading<FreeMemory | null> {
  const limits = [yield* numberIn(directory, "memory.max"), yield* numberIn(directory, "memory.high")];
  const limitBytes = Math.min(...limits.map((limit) => limit ?? NO_LIMIT_BYTES));
  if (limitBytes >= NO_LIMIT_BYTES) return null;
  const stat = yield join(directory, "memory.stat");
  const left = leftOf(limitBytes, yield* numberIn(directory, "memory.current"), stat, "");
  if (left === null || swapBytes === 0) return left;

  const swapLimitBytes = (yield* numberIn(directory, "memory.swap.max")) ?? NO_LIMIT_BYTES;
  const swappedBytes = (yield* numberIn(directory, "memory.swap.current")) ?? 0;
  return { ...left, freeBytes: left.freeBytes + Math.min(swapBytes, Math.max(0, swapLimitBytes - swappedBytes)) };
}

function* ofV1(directory: string, swapBytes: number): Reading<FreeMemory | null> {
  const stat = yield join(directory, "memory.stat");
  // hierarchical_memory_limit includes the limits of ancestor cgroups that a container cannot see.
  const limitBytes =
    fieldOf(stat, "hierarchical_memory_limit") ?? (yield* numberIn(directory, "memory.limit_in_bytes"));
  if (limitBytes === undefined || limitBytes >= NO_LIMIT_BYTES) return null;
  const left = leftOf(limitBytes, yield* numberIn(directory, "memory.usage_in_bytes"), stat, "total_");
  if (left === null || swapBytes === 0) return left;

  // This limit is for memory and swap together.
  const swapLimitBytes = (fieldOf(stat, "hierarchical_memsw_limit") ?? NO_LIMIT_BYTES) - limitBytes;
  const swappedBytes = fieldOf(stat, "total_swap") ?? 0;
  return { ...left, freeBytes: Math.max(0, left.freeBytes + Math.min(swapBytes, swapLimitBytes - swappedBytes)) };
}

/**
 * Returns the memory left in a cgroup. The page cache (active_file and inactive_file) counts as free. tmpfs files count
 * as used: the kernel cannot reclaim them, and neither of those two fields includes them.
 */
function leftOf(limitBytes: number, usedBytes: number | undefined, stat: string, prefix: string): FreeMemory | null {
  if (usedBytes === undefined) return null;
  const cacheBytes = (fieldOf(stat, `${prefix}active_file`) ?? 0) + (fieldOf(stat, `${prefix}inactive_file`) ?? 0);
  return { freeBytes: Math.max(0, limitBytes - Math.max(0, usedBytes - cacheBytes)), limitBytes, limitedBy: "cgroup" };
}

function fieldOf(text: string, name: string): number | undefined {
  const digits = new RegExp(`^${name} +(\\d+)`, "m").exec(text)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

/** Reads a number from a cgroup file. Returns undefined for "max" or a missing file. */
function* numberIn(directory: string, name: string): Reading<number | undefined> {
  const text = (yield join(directory, name)).trim();
  return /^\d+$/.test(text) ? Number(text) : undefined;
}
