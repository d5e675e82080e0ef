/**
 * What Linux enforces on a command for the sake of a member. Any user may ask for these. A child process would inherit
 * them, so they are lifted before one starts.
 *
 * RLIMIT_DATA makes an allocation fail where the cgroup's limit would get processes killed. V8 then collects garbage, and
 * if that does not help it throws a RangeError or aborts. The abort leaves no core file, because RLIMIT_CORE is 0.
 */
import { libc } from "@quorate/host/system/libc";
import { dataBytes, procFile } from "./proc-files.ts";

const RLIMIT_DATA = 2;
const RLIMIT_CORE = 4;
const KILLED_FIRST_SCORE = "1000";

/** Sets a soft limit, but none above the one with which the process started. Infinity restores that one. */
type SetLimit = (sizeBytes: number) => void;

export class KernelLimits {
  #rlimits: { readonly data: SetLimit; readonly core: SetLimit } | null = null;
  #mayLimit = true;
  #mayVolunteer = true;
  /** The oom_score_adj to go back to. */
  #ownScore: string | null = null;

  /** Does nothing if Node has no FFI. */
  limitGrowth(sizeBytes: number): void {
    if (!this.#mayLimit) return;

    // The first request creates all threads of Node's pool. The limit would count their stacks, which stay almost empty.
    if (this.#rlimits === null) process.getBuiltinModule("node:fs").access("/", () => {});
    const takenBytes = dataBytes();
    if (takenBytes === 0) return;

    try {
      this.#rlimits ??= { data: openLimit(RLIMIT_DATA), core: openLimit(RLIMIT_CORE) };
    } catch {
      this.#mayLimit = false;
      return;
    }
    this.#rlimits.core(0);
    this.#rlimits.data(takenBytes + sizeBytes);
  }

  volunteerForKill(): void {
    if (!this.#mayVolunteer) return;

    this.#mayVolunteer = false;
    this.#ownScore = procFile("self", "oom_score_adj");
    setOomScore(KILLED_FIRST_SCORE);
  }

  /** The next {@link limitGrowth} limits this process again. It volunteers no more, because the child may be what grows. */
  liftForChild(): void {
    this.#liftRlimits();

    this.#mayVolunteer = false;
    if (this.#ownScore !== null) setOomScore(this.#ownScore);
  }

  /** A thread maps its memory some time after it was started, so the limit cannot be set again. */
  liftForThread(): void {
    this.#liftRlimits();
    this.#mayLimit = false;
  }

  #liftRlimits(): void {
    this.#rlimits?.data(Number.POSITIVE_INFINITY);
    this.#rlimits?.core(Number.POSITIVE_INFINITY);
  }
}

/** Throws without FFI. */
function openLimit(resource: number): SetLimit {
  const signature = { arguments: ["int32", "pointer"], return: "int32" } as const;
  const functions = libc({ getrlimit: signature, setrlimit: signature });

  // A `struct rlimit` is the soft limit, followed by the hard one.
  const limits = new BigUint64Array(2);
  const struct = Buffer.from(limits.buffer);
  if (functions.getrlimit(resource, struct) !== 0) throw new Error("getrlimit has failed");
  const original = limits[0]!;

  return (sizeBytes) => {
    limits[0] = sizeBytes < original ? BigInt(Math.floor(sizeBytes)) : original;
    functions.setrlimit(resource, struct);
  };
}

function setOomScore(score: string): void {
  try {
    process.getBuiltinModule("node:fs").writeFileSync("/proc/self/oom_score_adj", score);
  } catch {
    // A sandbox may forbid it. The kernel then kills the largest process.
  }
}
