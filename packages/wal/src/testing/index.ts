/** What tests and the simulator share: a disk that loses what was not synced, and the suite that every disk passes. */
export { type DiskUnderTest, diskSuite } from "./disk-suite.ts";
export { SECTOR_BYTES, SimDisk, type SimDiskCall, type SimDiskOptions, systemError } from "./sim-disk.ts";
