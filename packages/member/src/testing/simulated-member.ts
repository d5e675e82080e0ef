/**
 * A simulated machine with one member that the test drives by hand. Nothing happens, and no time passes, until the test says so.
 *
 *   put() ──▶ services ──▶ Member ──┬─▶ Wal ──▶ SimDisk ─ ─ ─ runPending      (happen: one of these)
 *                                   └─▶ Backend ──▶ RevisionStorage ─ ─ step
 *
 * `settle` runs everything that needs no time to pass; the other methods run parts of it.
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
  /** Replace {@link DEFAULT_SETTINGS}. */
  readonly settings?: Partial<MachineSettings>;
  /** The members of a new cluster: their peer URLs by name. Default: the machine's member alone. */
  readonly cluster?: Readonly<Record<string, string>>;
}

export class SimulatedMember extends SimulatedMachine {
  readonly platform: ManualPlatform = new ManualPlatform();

  constructor(options: SimulatedMemberOptions = {}) {
    super({ ...options, random: new SeededRandom(options.seed ?? 1) });
  }

  /** Opens and starts a member, which serves when this resolves. */
  static async serving(options: SimulatedMemberOptions = {}): Promise<SimulatedMember> {
    const simulated = new SimulatedMember(options);
    await simulated.boot();
    return simulated;
  }

  get directories(): Platform {
    return this.platformOf({ clock: this.platform, timers: this.platform });
  }

  /** Opens the member as {@link openOver} does. `memberOptions` replace those that follow from the settings. */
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

  /** Opens and starts the member, and settles. It serves then. */
  async boot(memberOptions: Partial<MemberOptions> = {}): Promise<void> {
    await this.open(memberOptions);
    this.member.start();
    this.settle();
    assert(this.isReady, "a single-member cluster becomes ready on its own");
  }

  /** Runs turns and completes writes and commits until everything left waits for a timer. */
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

  /** Completes the log's writes and runs the turns that follow, but completes nothing in storage. */
  saveLog(): void {
    this.runTurns();
    while (this.disk.pendingCount > 0) {
      this.disk.runPending(1);
      this.runTurns();
    }
  }

  runTurns(): void {
    while (this.platform.runTurn()) {
      // Work that a turn puts off runs in the next one.
    }
  }

  /** Lets one thing happen, by `choice`: a turn, the end of a write, a step of the storage, or a timer. */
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

  /** Lets time pass, and settles after each timer. */
  advance(ms: number): void {
    const untilMs = this.platform.nowMs + ms;
    while (this.platform.fireNext(untilMs)) this.settle();
    this.settle();
  }

  /** Lets time pass, but completes no work of disk and storage. */
  advanceStalled(ms: number): void {
    const untilMs = this.platform.nowMs + ms;
    while (this.platform.fireNext(untilMs)) this.runTurns();
  }

  /** {@link boot} starts the member again. */
  override crash(): void {
    super.crash();
    this.platform.forget();
  }

  override kill(): void {
    super.kill();
    this.platform.forget();
  }

  /** Stops the member in order. Returns its error; null: none. */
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

  /** Calls a method, settles, and decodes its one answer. Throws if the call failed or still waits. */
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
