/** The limits that bound the playground's memory. */

export const LINE_LENGTH_MAX = 1000;
/** The members' --max-request-bytes, which bounds a transaction. */
export const REQUEST_BYTES_MAX = 4096;
export const RUNNING_COMMANDS_MAX = 6;
/** The oracles forget nothing, so a cluster ends after this many log entries, or this many actions of the visitor. */
export const HISTORY_MAX = 2000;
/** The simulator keeps every message to a paused process, so a pause ends by itself. */
export const PAUSE_MS_MAX = 60_000;
/** The prompt keeps this many pieces of output, each of at most `OUTPUT_LENGTH_MAX` characters. */
export const OUTPUTS_MAX = 200;
export const OUTPUT_LENGTH_MAX = 8000;
