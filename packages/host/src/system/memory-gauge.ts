/**
 * The one place that says how much memory there is, and how much of it is free, for members, backups and commands.
 *
 * Each figure is the smallest that any of these allows: the machine, the process's cgroup, every ancestor of that cgroup,
 * and `ulimit -v`. Nothing is cached, so a reading follows a resized pod. The page cache counts as free, because the
 * kernel reclaims it before it kills, and so does the swap that may be used. Node's process.constrainedMemory() and
 * process.availableMemory() ignore ancestors, and the latter counts the page cache as used.
 *
 * The files are those of the kernel's admin-guide/cgroup-v2.rst and admin-guide/cgroup-v1/memory.rst.
 */

// Every command loads this file, and an ES import would evaluate all lazy exports of a module.
const fs = process.getBuiltinModule("node:fs");
const { join } = process.getBuiltinModule("node:path");

export interface MemoryReading {
  /** The smallest limit, without swap. If `freeBytes` is null, a smaller one may have been missed. */
  readonly limitBytes: number;
  /** What the process can still take before it is killed. Null if the gauge could not look, as on any system but Linux. */
  readonly freeBytes: number | null;
  /** What sets `limitBytes`. Any cgroup counts as a container. */
  readonly limitedBy: "machine" | "container" | "address space";
}

interface GaugeOptions {
  /** If true, only limits that processes share count, and so not `ulimit -v`. Default: false. */
  readonly isShared?: boolean;
  /** The directory that contains proc/ and sys/. Default: "/". */
  readonly root?: string;
}

/** Yields the path of each file that it needs, and is resumed with the text, which is "" if the file was not read. */
type Reading<Result> = Generator<string, Result, string>;

/** The errors of a file that this kernel lacks, or that this container or user is never shown. */
const HIDDEN_FILE_CODES = new Set(["ENOENT", "ENOTDIR", "EACCES"]);
/** A limit of this size or more is none. For a cgroup without a limit, cgroup v1 reports nearly 2^63. */
const NO_LIMIT_BYTES = 2 ** 60;
/**
 * The address space that a member maps and hardly fills: for compiled code, stacks, the C library's arenas, and the gaps
 * between its allocations. Three threads may run at once: the storage writer, and those for a snapshot and for passwords.
 */
export const RESERVED_ADDRESS_BYTES: number = 2528 * 1024 ** 2;
/** Under a lower `ulimit -v` than a member reserves, it still works, with fewer threads. */
const ADDRESSABLE_BYTES_MIN = 128 * 1024 ** 2;

/** Reads the gauge. Never rejects. */
export async function readMemory(options: GaugeOptions = {}): Promise<MemoryReading> {
  const reading = readAllLimits(options);
  const errors: unknown[] = [];

  let step = reading.next();
  while (!step.done) {
    let text = "";
    try {
      text = await fs.promises.readFile(step.value, "utf8");
    } catch (error) {
      errors.push(error);
    }
    step = reading.next(text);
  }
  return smallest(step.value, errors);
}

/** Like {@link readMemory}, for a start, or a caller that allocates too fast to wait. It can block for milliseconds. */
export function readMemorySync(options: GaugeOptions = {}): MemoryReading {
  const reading = readAllLimits(options);
  const errors: unknown[] = [];

  let step = reading.next();
  while (!step.done) {
    let text = "";
    try {
      text = fs.readFileSync(step.value, "utf8");
    } catch (error) {
      errors.push(error);
    }
    step = reading.next(text);
  }
  return smallest(step.value, errors);
}

/**
 * Returns what the calling thread can still take for objects: the free memory, or the rest of V8's heap if that is less
 * or the gauge could not look. Node fixes the heap's limit before any code runs, so it does not follow a resized pod.
 */
export function allocatableBytes({ freeBytes }: MemoryReading = readMemorySync()): number {
  const { total_available_size } = process.getBuiltinModule("node:v8").getHeapStatistics();
  return Math.min(freeBytes ?? Number.POSITIVE_INFINITY, total_available_size);
}

/** An error such as EMFILE may have hidden the tightest limit, so what the other limits leave free proves nothing. */
function smallest(limits: readonly MemoryReading[], errors: readonly unknown[]): MemoryReading {
  const { limitBytes, limitedBy } = limits.reduce((least, each) => (each.limitBytes < least.limitBytes ? each : least));

  const sawAllFiles = errors.every((error) => HIDDEN_FILE_CODES.has((error as NodeJS.ErrnoException).code ?? ""));
  const free = limits.map(({ freeBytes }) => freeBytes).filter((freeBytes) => freeBytes !== null);
  const isKnown = sawAllFiles && free.length === limits.length;

  return { limitBytes, freeBytes: isKnown ? Math.max(0, Math.min(...free)) : null, limitedBy };
}

/** The result begins with the machine. */
function* readAllLimits({ isShared = false, root = "/" }: GaugeOptions): Reading<MemoryReading[]> {
  const meminfo = yield join(root, "proc/meminfo");
  const swapBytes = kibField(meminfo, "SwapFree:") ?? 0;
  const limits = [machineLimit(meminfo, swapBytes), isShared ? null : yield* readAddressSpace(join(root, "proc/self"))];

  const groups = yield join(root, "proc/self/cgroup");
  const v1 = /^\d+:(?:[^:]*,)?memory(?:,[^:]*)?:(.*)$/m.exec(groups)?.[1];
  const v2 = /^0::(.*)$/m.exec(groups)?.[1];
  const mount = join(root, v1 === undefined ? "sys/fs/cgroup" : "sys/fs/cgroup/memory");
  const readCgroup = v1 === undefined ? readCgroupV2 : readCgroupV1;

  // In a container, the path may be the host's and not exist, because the container's own cgroup is mounted as the root.
  const names = (v1 ?? v2 ?? "").split("/").filter((name) => name !== "" && name !== "..");
  for (let depth = names.length; depth >= 0; depth--) {
    limits.push(yield* readCgroup(join(mount, ...names.slice(0, depth)), swapBytes));
  }
  return limits.filter((limit) => limit !== null);
}

function machineLimit(meminfo: string, swapBytes: number): MemoryReading {
  const availableBytes = kibField(meminfo, "MemAvailable:");
  return {
    limitBytes: kibField(meminfo, "MemTotal:") ?? process.getBuiltinModule("node:os").totalmem(),
    freeBytes: availableBytes === undefined ? null : availableBytes + swapBytes,
    limitedBy: "machine",
  };
}

/** `ulimit -v` counts as a container that is smaller by what Node reserves and never fills. Null without that limit. */
function* readAddressSpace(directory: string): Reading<MemoryReading | null> {
  const addressBytes = field(yield join(directory, "limits"), "Max address space");
  if (addressBytes === undefined) return null;
  const limitBytes = Math.max(addressBytes - RESERVED_ADDRESS_BYTES, ADDRESSABLE_BYTES_MIN);

  const status = yield join(directory, "status");
  const mappedBytes = kibField(status, "VmSize:");
  const residentBytes = kibField(status, "RssAnon:");
  if (mappedBytes === undefined || residentBytes === undefined) {
    return { limitBytes, freeBytes: null, limitedBy: "address space" };
  }

  const usedBytes = residentBytes + (kibField(status, "VmSwap:") ?? 0);
  const freeBytes = Math.min(limitBytes - usedBytes, addressBytes - mappedBytes);
  return { limitBytes, freeBytes, limitedBy: "address space" };
}

/** memory.high counts as a limit. Exceeding it kills no process, but the kernel then throttles the whole cgroup. */
function* readCgroupV2(directory: string, swapBytes: number): Reading<MemoryReading | null> {
  const limits = [yield* readNumber(directory, "memory.max"), yield* readNumber(directory, "memory.high")];
  const limitBytes = Math.min(...limits.map((limit) => limit ?? NO_LIMIT_BYTES));
  if (limitBytes >= NO_LIMIT_BYTES) return null;

  let usableSwapBytes = 0;
  if (swapBytes > 0) {
    const swapLimitBytes = (yield* readNumber(directory, "memory.swap.max")) ?? NO_LIMIT_BYTES;
    const swappedBytes = (yield* readNumber(directory, "memory.swap.current")) ?? 0;
    usableSwapBytes = Math.min(swapBytes, Math.max(0, swapLimitBytes - swappedBytes));
  }

  const stat = yield join(directory, "memory.stat");
  const cacheBytes = ["active_file", "inactive_file", "slab_reclaimable"].reduce(
    (sum, name) => sum + (field(stat, name) ?? 0),
    0,
  );
  const chargedBytes = yield* readNumber(directory, "memory.current");
  return cgroupLimit({ limitBytes, chargedBytes, cacheBytes, usableSwapBytes });
}

function* readCgroupV1(directory: string, swapBytes: number): Reading<MemoryReading | null> {
  const stat = yield join(directory, "memory.stat");
  // hierarchical_memory_limit includes the limits of ancestors that a container cannot see.
  const limitBytes =
    field(stat, "hierarchical_memory_limit") ?? (yield* readNumber(directory, "memory.limit_in_bytes"));
  if (limitBytes === undefined || limitBytes >= NO_LIMIT_BYTES) return null;

  // This limit is for memory and swap together, so what is swapped out beyond its swap leaves less memory.
  const swapLimitBytes = (field(stat, "hierarchical_memsw_limit") ?? NO_LIMIT_BYTES) - limitBytes;
  const usableSwapBytes = Math.min(swapBytes, swapLimitBytes - (field(stat, "total_swap") ?? 0));

  const cacheBytes = (field(stat, "total_active_file") ?? 0) + (field(stat, "total_inactive_file") ?? 0);
  const chargedBytes = yield* readNumber(directory, "memory.usage_in_bytes");
  return cgroupLimit({ limitBytes, chargedBytes, cacheBytes, usableSwapBytes });
}

interface CgroupFigures {
  readonly limitBytes: number;
  readonly chargedBytes: number | undefined;
  /** The kernel's caches. They exclude files in a tmpfs, which the kernel cannot drop. */
  readonly cacheBytes: number;
  readonly usableSwapBytes: number;
}

function cgroupLimit({ limitBytes, chargedBytes, cacheBytes, usableSwapBytes }: CgroupFigures): MemoryReading {
  if (chargedBytes === undefined) return { limitBytes, freeBytes: null, limitedBy: "container" };

  const usedBytes = Math.max(0, chargedBytes - cacheBytes);
  return { limitBytes, freeBytes: limitBytes - usedBytes + usableSwapBytes, limitedBy: "container" };
}

function field(text: string, name: string): number | undefined {
  const digits = new RegExp(`^${name}[ \\t]+(\\d+)`, "m").exec(text)?.[1];
  return digits === undefined ? undefined : Number(digits);
}

/** Returns in bytes a field that is given in KiB. */
function kibField(text: string, name: string): number | undefined {
  const sizeKiB = field(text, name);
  return sizeKiB === undefined ? undefined : 1024 * sizeKiB;
}

/** Reads a number from a cgroup file. Returns undefined for "max" or a missing file. */
function* readNumber(directory: string, name: string): Reading<number | undefined> {
  const text = (yield join(directory, name)).trim();
  return /^\d+$/.test(text) ? Number(text) : undefined;
}
