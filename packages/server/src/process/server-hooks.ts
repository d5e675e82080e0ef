/** What connects a server to the process or thread that runs it. */
import { channel } from "node:diagnostics_channel";
import type { V8Heap } from "@quorate/host/system/garbage-collection";
import type { Timers } from "@quorate/platform";

export interface ServerHooks {
  /** The timers of the process, with which the member shares its wake-ups. Default: the member has its own. */
  readonly timers?: Timers;
  /** The heap object with which the process paces garbage collection. Default: the member creates its own. */
  readonly heap?: V8Heap;
  /** Called when the member has had no writes for a while, which is a good moment to release memory. */
  readonly resting?: () => void;
  /**
   * Called with a progress message every few seconds while startup converts a database from an earlier release or from
   * etcd.
   */
  readonly converting?: (text: string) => void;
  /** Called periodically with a status message while the member or observer waits for its cluster. */
  readonly waiting?: (text: string) => void;
}

/** The name of the Node diagnostics channel on which {@link publishServing} publishes. */
export const SERVING = "quorate.serving";

/** Notifies the code that loaded the server that a member in this thread has started serving clients. */
export function publishServing(): void {
  channel(SERVING).publish(null);
}
