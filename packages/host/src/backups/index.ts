/** The backup API for CLI commands: parse and list a source, open a destination, and read a member's records. */
export { readDestination } from "../config/backup-destination.ts";
export { isSharedByAll, kindOf } from "../config/destination-kinds.ts";
export type { BackupDestination } from "./destinations/destination.ts";
export { openDestination, openForReading } from "./destinations/open-destination.ts";
export { earlierSeriesOf, readLedger } from "./ledger.ts";
export { listWithMarkers } from "./owner-markers.ts";
export { savedDestination } from "./settings-file.ts";
export { listSource } from "./source-listing.ts";
export { type ParsedSource, parseSource } from "./source-parser.ts";
export { readTimelines } from "./timeline-file.ts";
