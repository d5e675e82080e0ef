/**
 * A simulated machine with one member that the test drives manually. Nothing runs, and no time passes, until the test
 * triggers it.
 *
 *   put() ──▶ services ──▶ Member ──┬─▶ Wal ──▶ SimDisk ─ ─ ─ runPending      (runOneEvent: one of these)
 *                                   └─▶ Backend ──▶ RevisionStorage ─ ─ step
 *
 * `settle` runs until idle without advancing time; the other methods run parts of that work.
 */
import type { Init, MessageType } from "@quorate/api/messages";
import { assert } from "@quorate/platform";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import type { MemberOptions } from "../member-options.ts";
import type { Platform } from "../startup/open-member.ts";
import { type MachineSettings, type MachineSizes, SimulatedMachine } from "./simulated-machine.ts";

export { FakeStream, MEMBER_DIRECTORY } from "./simulated-machine.ts";

export interface SimulatedMemberOptions extends MachineSizes {
  readonly seed?: number;
  /** Overrides {@link DEFAULT_SETTINGS}. */
  readonly settings?: Partial<MachineSettings>;
  /** The peer URLs of a new cluster's members, by name. Default: only this machine's member. */
  readonly cluster?: Readonly<Record<string, string>>;
}

export class SimulatedMember extends SimulatedMachine {
  readonly platform: ManualPlatform = new ManualPlatform();

  constructor(options: SimulatedMemberOptions = {}) {
    super({ ...options, random: new SeededRandom(options.seed ?? 1) });
  }

  /** Opens and starts a member, which is ready when this resolves. */
  static async serving(options: SimulatedMemberOptions = {}): Promise<SimulatedMember> {
    const simulated = new SimulatedMember(options);
    await simulated.boot();
    return simulated;
  }

  get directories(): Platform {
    return this.platformOf({ clock: this.platform, timers: this.platform });
  }

  /** Opens the member as {@link openOver} does. `memberOptions` override the options derived from the settings. */
  async open(memberOptions: Partial<MemberOptions> = {}): Promise<void> {
    const opening = this.openOver({ clock: this.platform, timers: this.platform, memberOptions });
    let isOpen = false;
    const opened = opening.finally(() => {
      isOpen = true;
    });
    opened.catch(() => {});
    for (let i = 0; i < 100 && !isOpen; i++) {
      this.disk.runPending();
      await Promise.resolve();
    }
    await opened;
  }

  /** Opens and starts the member, and runs it until it is ready. */
  async boot(memberOptions: Partial<MemberOptions> = {}): Promise<void> {
    await this.open(memberOptions);
    this.member.start();
    this.settle();
    assert(this.isReady, "a single-member cluster becomes ready on its own");
  }

  /**
   * Runs event-loop turns, and completes disk writes and database commits, until all remaining work waits for a timer.
   */
  settle(): void {
    for (let i = 0; i < 10_000; i++) {
      let isBusy = this.platform.runTurn();
      if (this.disk.pendingCount > 0) {
        this.disk.runPending(1);
        isBusy = true;
      }
      if (this.databases.step()) isBusy = true;
      if (!isBusy) return;
    }
    throw new Error("the member does not become idle");
  }

  /** Completes pending WAL writes and runs the resulting event-loop turns, but completes no database work. */
  saveLog(): void {
    this.runTurns();
    while (this.disk.pendingCount > 0) {
      this.disk.runPending(1);
      this.runTurns();
    }
  }

  runTurns(): void {
    while (this.platform.runTurn()) {
      // Keep running event-loop turns, because each turn may defer work to the next turn.
    }
  }

  /**
   * Runs one event, selected by `choice`: an event-loop turn, the completion of a disk write, a piece of storage work,
   * or a timer.
   */
  runOneEvent(choice: number): void {
    switch (choice % 4) {
      case 0:
        this.platform.runTurn();
        return;
      case 1:
        this.disk.runPending(1);
        return;
      case 2:
        this.databases.step();
        return;
      default:
        this.platform.fireNext(this.platform.nowMs + 60);
    }
  }

  /** Advances time, running until idle after each timer. */
  advance(ms: number): void {
    const untilMs = this.platform.nowMs + ms;
    while (this.platform.fireNext(untilMs)) this.settle();
    this.settle();
  }

  /** Advances time, but completes no disk or storage work. */
  advanceStalled(ms: number): void {
    const untilMs = this.platform.nowMs + ms;
    while (this.platform.fireNext(untilMs)) this.runTurns();
  }

  /** Simulates a power failure. {@link boot} restarts the member. */
  override crash(): void {
    super.crash();
    this.platform.forget();
  }

  override kill(): void {
    super.kill();
    this.platform.forget();
  }

  /** Stops the member gracefully. Returns its error, or null. */
  stop(): Error | null {
    let ended: { readonly error: Error | null } | null = null;
    this.member.stop((error) => {
      ended = { error };
    });
    this.settle();
    const result = ended as { readonly error: Error | null } | null;
    assert(result !== null, "a stop completes");
    this.platform.forget();
    return result.error;
  }

  /** Calls a unary method, runs until idle, and decodes the response. Throws if the call failed or is still pending. */
  call<Request extends object, Response extends object>(
    path: string,
    requestType: MessageType<Request>,
    request: Init<Request>,
    responseType: MessageType<Response>,
  ): Response {
    const call = this.send(path, requestType, request);
    this.settle();
    if (call.status === null) throw new Error(`${path} waits`);
    if (call.status.code !== 0) throw new Error(call.status.message);
    return responseType.decode(call.messages[0]!, 0, call.messages[0]!.length);
  }
}
