/** Controls when glibc's allocator returns free memory to the operating system. */
import { libc } from "./libc.ts";

const M_TRIM_THRESHOLD = -1;
const M_MMAP_THRESHOLD = -3;
const M_ARENA_MAX = -8;
/** glibc begins with this for both thresholds, and raises them as large blocks are freed. Setting one ends that. */
const THRESHOLD_BYTES = 128 * 1024;
/** The mmap threshold under load. As in glibc, the trim threshold is twice as high, and each arena may keep that much. */
const LOADED_THRESHOLD_BYTES = 4 * 1024 * 1024;

const MALLOPT = { arguments: ["int32", "int32"], return: "int32" } as const;

/** The constructor throws without FFI, and with another C library. */
export class Malloc {
  readonly #c = libc({
    mallopt: MALLOPT,
    malloc_trim: { arguments: ["uint64"], return: "int32" },
    pthread_create: { arguments: ["pointer", "pointer", "pointer", "pointer"], return: "int32" },
    pthread_detach: { arguments: ["uint64"], return: "int32" },
  });
  #isKept = true;

  /**
   * Returns the free pages, except those at the top of each thread's arena. That can take long and `node:ffi` has only
   * synchronous calls, so `malloc_trim(0)` is the whole program of a new thread. Does nothing if none can be started.
   */
  trim(): void {
    const thread = new BigUint64Array(1);
    if (this.#c.pthread_create(thread, null, this.#c.malloc_trim.pointer, null) === 0)
      this.#c.pthread_detach(thread[0]!);
  }

  /** Like {@link trim}, on the calling thread. */
  trimNow(): void {
    this.#c.malloc_trim(0n);
  }

  /** Switches between glibc's initial thresholds, with which arenas shrink as memory is freed, and those for load. */
  keepFreePages(isKept: boolean): void {
    if (isKept === this.#isKept) return;
    this.#isKept = isKept;
    this.#c.mallopt(M_MMAP_THRESHOLD, isKept ? LOADED_THRESHOLD_BYTES : THRESHOLD_BYTES);
    this.#c.mallopt(M_TRIM_THRESHOLD, isKept ? 2 * LOADED_THRESHOLD_BYTES : THRESHOLD_BYTES);
  }
}

/**
 * Makes malloc trade speed for address space. New threads share the arenas that exist, instead of reserving 64 MiB
 * each. A large block gets a mapping of its own, so that freeing it returns its address space.
 *
 * @throws Error without FFI, or if the C library lacks mallopt.
 */
export function makeMallocFrugal(): void {
  const { mallopt } = libc({ mallopt: MALLOPT });
  mallopt(M_ARENA_MAX, 1);
  mallopt(M_MMAP_THRESHOLD, THRESHOLD_BYTES);
}
