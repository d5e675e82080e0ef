/** The watch subsystem: registers watchers and delivers events to them. Start with watch-hub.ts. */

export { watcherBytes } from "./limits.ts";
export {
  type ControlFields,
  FRAGMENT_OVERHEAD_SIZE_BYTES,
  fragmentEnds,
  NO_WATCH_ID,
  watchIdSizeBytes,
  writeControl,
  writeEventsHead,
} from "./response.ts";
export type { SharedEvents } from "./shared-events.ts";
export type { WatchSource } from "./store-interface.ts";
export { DuplicateWatchIdError, EmptyWatcherRangeError, WatchHub } from "./watch-hub.ts";
export { type Watcher, WatchFilter, type WatchSink, type WatchStream } from "./watcher.ts";
