/**
 * The base package that all others may import: the interfaces for clock, timers, random numbers, disk and logging;
 * `assert`; duration parsing; and a few data structures. Packages below the server receive these interfaces as
 * constructor arguments, so that the simulator can run the real code on a simulated platform. This package imports no
 * other.
 */

export { assert, BrokenInvariant, nullOnError, throwIfBroken } from "./assert.ts";
export { Backoff } from "./backoff.ts";
export { compareBytes, copyBytes, NO_BYTES } from "./bytes.ts";
export {
  type Corruption,
  findFlippedBit,
  flipBit,
  flippedBitText,
  isLostBytesError,
  readOrZeroes,
} from "./corruption.ts";
export { formatDuration, MONTHS_OR_MINUTES, mayMeanMonths, parseDurationMs, SPAN_UNIT_MS } from "./duration.ts";
export { editDistance } from "./edit-distance.ts";
export { isNoSpace, lacksSpace, Rejection } from "./errors.ts";
export { type HolderOf, itemsOfHeaviestHolder, UsageTally } from "./fair-share.ts";
export { escaped, losslessText, quoted } from "./go-quoting.ts";
export { type Holder, Holders, holderName, parseHolderName } from "./holders.ts";
export { Intervals } from "./intervals.ts";
export type {
  Clock,
  Disk,
  DiskFile,
  FieldsOf,
  Log,
  LogFields,
  LogLevel,
  Random,
  Timer,
  Timers,
  VolumeSpace,
} from "./io-interfaces.ts";
export { HIDDEN, settled, silentLog, sleep, UNLIMITED_VOLUME, withoutUrlPasswords } from "./io-interfaces.ts";
export { afterRunning, ioTimeout } from "./io-timeout.ts";
export { plainAddress } from "./ip-address.ts";
export { longTimer, TIMEOUT_MS_MAX } from "./long-timer.ts";
export { MEMORY_MARGIN_BYTES, MemoryMeter } from "./memory-meter.ts";
export { ShardedMap } from "./sharded-map.ts";
export { readSmallFile, withFile, writeFileDurably } from "./small-files.ts";
export { type Ascending, SortedStringSet } from "./sorted-string-set.ts";
export { NOT_ON_WINDOWS, outdatedNodeReason } from "./supported-platforms.ts";
export { type Warning, warningOnce } from "./warning-once.ts";
export { runToCompletion, SlicedTask, type SlicedWork, unlimitedBudget, WorkBudget } from "./work-budget.ts";
