/** A memory limit as a container has it. The cgroup is below the test's own, whose limits so still hold. */
import {
  accessSync,
  constants,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmdirSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { nullOnError } from "@quorate/platform";
import { until } from "./processes.ts";

/** In cgroup v2, a group with processes cannot give the memory controller to its children. */
function ownDirectory(): string | null {
  return nullOnError(() => {
    const path = /^\d+:memory:(.*)$/m.exec(readFileSync("/proc/self/cgroup", "utf8"))![1]!;
    const directory = join("/sys/fs/cgroup/memory", path);
    accessSync(directory, constants.W_OK);
    return directory;
  });
}

/** For the `skip` option: false if a memory cgroup can be made here, else the reason. */
export function withoutMemoryCgroups(): string | false {
  return ownDirectory() === null && "it needs root and the memory controller of cgroup v1";
}

export class MemoryCgroup {
  /** Where the processes run. */
  readonly directory: string;
  readonly #limited: string = mkdtempSync(join(ownDirectory()!, "quorate-"));

  /** With `isOnParent`, the limit is on the parent of the processes' group, as that of a systemd slice is. */
  constructor(limitMiB: number, { isOnParent = false }: { readonly isOnParent?: boolean } = {}) {
    this.lowerLimit(limitMiB);

    this.directory = isOnParent ? join(this.#limited, "service") : this.#limited;
    if (isOnParent) mkdirSync(this.directory);
  }

  lowerLimit(limitMiB: number): void {
    const withSwap = join(this.#limited, "memory.memsw.limit_in_bytes");
    writeFileSync(join(this.#limited, "memory.limit_in_bytes"), `${limitMiB}M`);
    if (existsSync(withSwap)) writeFileSync(withSwap, `${limitMiB}M`);
  }

  /** The number of processes that the kernel has killed in this group for lack of memory. */
  get killCount(): number {
    const control = readFileSync(join(this.directory, "memory.oom_control"), "utf8");
    return Number(/^oom_kill (\d+)$/m.exec(control)![1]);
  }

  /** The anonymous memory of the group's processes. */
  get residentMiB(): number {
    const stat = readFileSync(join(this.directory, "memory.stat"), "utf8");
    return Math.round(Number(/^total_rss (\d+)$/m.exec(stat)![1]) / 1024 ** 2);
  }

  /** The arguments with which `sh` runs the command that follows them in this group. */
  get shellArguments(): string[] {
    return ["-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', this.directory];
  }

  /** Waits until its processes have exited. A member's backup process outlives it by a moment. */
  async remove(): Promise<void> {
    await until("the cgroup is empty", () => readFileSync(join(this.directory, "cgroup.procs"), "utf8") === "");

    if (this.directory !== this.#limited) rmdirSync(this.directory);
    rmdirSync(this.#limited);
  }
}
