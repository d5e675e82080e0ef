/** A memory limit as a container has it. The cgroup is below the test's own, whose limits so still hold. */
import { accessSync, constants, existsSync, mkdtempSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { nullOnError } from "@quorate/platform";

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
  readonly directory: string = mkdtempSync(join(ownDirectory()!, "quorate-"));

  constructor(limitMiB: number) {
    const withSwap = join(this.directory, "memory.memsw.limit_in_bytes");
    writeFileSync(join(this.directory, "memory.limit_in_bytes"), `${limitMiB}M`);
    if (existsSync(withSwap)) writeFileSync(withSwap, `${limitMiB}M`);
  }

  /** The number of processes that the kernel has killed in this group for lack of memory. */
  get killCount(): number {
    const control = readFileSync(join(this.directory, "memory.oom_control"), "utf8");
    return Number(/^oom_kill (\d+)$/m.exec(control)![1]);
  }

  /** The arguments with which `sh` runs the command that follows them in this group. */
  get shellArguments(): string[] {
    return ["-c", 'echo $$ > "$0/cgroup.procs" && exec "$@"', this.directory];
  }

  /** All its processes must have exited. */
  remove(): void {
    rmdirSync(this.directory);
  }
}
