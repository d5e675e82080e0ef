/**
 * Supervises the member processes of a cluster on this machine. It has two front ends, which decide when a member is
 * started or stopped, and tell their user about it: `quorate cluster up` (cli/src/local-cluster/cluster-supervisor.ts)
 * and `TestCluster` (test-cluster-supervisor.ts).
 */
import { PER_MEMBER_FLAGS } from "./member-flags.ts";
import type { Launch, MemberProcess } from "./member-process.ts";

export class Supervisor<Member extends MemberProcess> {
  protected members: Member[] = [];
  /** The observers. They exit and restart like members, but do not count toward the quorum. */
  protected observers: Member[] = [];
  readonly #command: readonly string[];

  /** `command` is the program of a member process, with the arguments that precede the member's flags. */
  constructor(command: readonly string[]) {
    this.#command = command;
  }

  protected get all(): readonly Member[] {
    return [...this.members, ...this.observers];
  }

  /** Spawns the process of a member or an observer, which must not be running. */
  protected launch(member: Member, flags: readonly string[], where: Pick<Launch, "directory" | "hasOwnSession">): void {
    const [program, ...args] = [...this.#command, ...(this.observers.includes(member) ? ["--observer"] : []), ...flags];
    // A member fails to start if it is given both a flag and that flag's variable. All other variables are passed on.
    const environment = { ...process.env };
    for (const flag of PER_MEMBER_FLAGS) delete environment[`ETCD_${flag.toUpperCase().replaceAll("-", "_")}`];
    member.launch({ program: program!, args, environment, ...where });
  }

  /** Kills all processes, including paused ones, and resolves when they have exited. */
  protected async killAll(): Promise<void> {
    await Promise.all(this.all.map((member) => member.end("SIGKILL")));
  }
}
