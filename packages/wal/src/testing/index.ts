/**
 * Shared by tests and the simulator: a disk that loses unsynced writes, and the contract tests for Disk
 * implementations.
 */
export { type DiskUnderTest, diskSuite } from "./disk-suite.ts";
export {
  type DiskImage,
  SECTOR_BYTES,
  SimDisk,
  type SimDiskCall,
  type SimDiskOptions,
  systemError,
} from "./sim-disk.ts";
