/** V8's setting for the commands that stream many keys through a small live heap. */
import { setFlagsFromString } from "node:v8";

/** By default, the garbage grows to several times the live heap (bench/export-import.ts). */
export function limitHeapGrowth(): void {
  setFlagsFromString("--heap-growing-percent=25");
}
