/** An observer's line to one member: it dials again when the line has ended, and remembers what the member said last. */

import type { MemberStanding } from "@quorate/api/messages";
import { Backoff } from "@quorate/platform";
import type { MemberOptions } from "../member-options.ts";
import {
  FrameKind,
  isMalformed,
  type ReplicationStream,
  SILENT_ELECTIONS_MAX,
  type UpstreamLink,
} from "./replication-stream.ts";

export interface MemberConnectionListener {
  /** Makes the first frame of each line. */
  hello(): Uint8Array;
  /** May throw what {@link isMalformed} knows, which ends the line. */
  received(line: MemberConnection, frame: Uint8Array): void;
  ended(line: MemberConnection): void;
}

type MemberConnectionOptions = Pick<MemberOptions, "clock" | "electionTicks" | "heartbeatMs" | "log">;

/** The pause between two dials doubles up to so many election timeouts: the member may be an etcd, which has no such lines. */
const BACKOFF_ELECTIONS_MAX = 2;

export class MemberConnection {
  readonly urls: readonly string[];
  /** The last that has come on the line that is open; null if there is none. */
  status: MemberStanding | null = null;
  /** Something has come, or is coming, behind that standing. The next one waits for it, which on a slow link takes long. */
  isBusy = false;
  /** The member was asked for a read index in this term, and has answered. */
  confirmedTerm = 0;
  /** The monotonic time at which the member first spoke on this line. */
  sinceMs = 0;
  /** Why the last line has ended; "" while the member is connected, and before the first one. */
  problem = "";
  readonly #link: Pick<UpstreamLink, "dial">;
  readonly #options: MemberConnectionOptions;
  readonly #listener: MemberConnectionListener;
  #stream: ReplicationStream | null = null;
  /** Silence is counted in ticks, so that an observer that has stood still does not take all members for dead. */
  #silentTicks = 0;
  #ticksSinceStatus = 0;
  #backoffTicks = 1;
  #failureCount = 0;

  constructor(
    urls: readonly string[],
    link: Pick<UpstreamLink, "dial">,
    options: MemberConnectionOptions,
    listener: MemberConnectionListener,
  ) {
    this.urls = urls;
    this.#link = link;
    this.#options = options;
    this.#listener = listener;
  }

  /** The member has said how it stands, and has not been silent for an election timeout. */
  get isResponsive(): boolean {
    return this.status !== null && this.#silentTicks < this.#electionTicks;
  }

  /** Entries have held up the member's standing for so long that they are late themselves. */
  get isBackedUp(): boolean {
    return this.isBusy && this.#ticksSinceStatus > 2 * this.#electionTicks;
  }

  /** Opens a line if there is none. */
  dial(): void {
    if (this.#stream !== null) return;
    this.#silentTicks = 0;
    this.#stream = this.#link.dial(this.urls, {
      received: (frame) => this.#received(frame),
      arriving: () => {
        this.#silentTicks = 0;
        this.isBusy = true;
      },
      closed: (why) => this.#end(why),
    });
    this.send(this.#listener.hello());
    this.flush();
  }

  /** Without a line the frame is lost. */
  send(frame: Uint8Array): void {
    this.#stream?.send(frame);
  }

  flush(): void {
    this.#stream?.flush();
  }

  get waitingBytes(): number {
    return this.#stream?.waitingBytes ?? 0;
  }

  /** Call once a heartbeat. */
  tick(): void {
    this.#silentTicks++;
    this.#ticksSinceStatus++;
    if (this.#stream === null) {
      if (this.#silentTicks >= this.#backoffTicks) this.dial();
    } else if (this.#silentTicks > SILENT_ELECTIONS_MAX * this.#electionTicks) {
      this.#end("no data received before the timeout");
    }
  }

  /** The owner is not told. */
  close(): void {
    this.#stream?.close();
    this.#stream = null;
    this.status = null;
    this.confirmedTerm = 0;
    this.#silentTicks = 0;
  }

  /** The longer of the observer's own election timeout and the member's, by which that one speaks. */
  get #electionTicks(): number {
    const { electionTicks, heartbeatMs } = this.#options;
    return Math.max(electionTicks, (this.status?.electionTimeoutMs ?? 0) / heartbeatMs);
  }

  #received(frame: Uint8Array): void {
    const { clock, log } = this.#options;
    this.#silentTicks = 0;
    this.isBusy = frame[0] !== FrameKind.Standing;
    if (!this.isBusy) this.#ticksSinceStatus = 0;
    if (this.status === null) {
      this.sinceMs = clock.monotonicMs();
      this.problem = "";
      log.info("connected to a member", { "remote-peer-urls": this.urls });
    }
    try {
      this.#listener.received(this, frame);
    } catch (error) {
      if (!isMalformed(error)) throw error;
      this.#end(error.message);
    }
  }

  #end(why: string): void {
    const { clock, electionTicks, heartbeatMs, log } = this.#options;
    if (why !== this.problem)
      log.warn("no replication stream to a member", { "remote-peer-urls": this.urls, error: why });
    this.problem = why;
    const hasLasted = this.status !== null && clock.monotonicMs() - this.sinceMs > electionTicks * heartbeatMs;
    this.#failureCount = hasLasted ? 0 : this.#failureCount + 1;
    this.#backoffTicks = new Backoff({ minMs: 1, maxMs: BACKOFF_ELECTIONS_MAX * electionTicks }).delayMs(
      this.#failureCount + 1,
    );
    this.close();
    this.#listener.ended(this);
  }
}
