/** The entry points for starting the server, used by the CLI and by tests that run a member in their own process. */

export { FLAG_BY_NAME } from "./config/flags.ts";
export { runMemberThread } from "./process/embedded-member.ts";
export { serve } from "./process/serve.ts";
export { SERVING } from "./process/server-hooks.ts";
export type { Terminal } from "./process/terminal-output.ts";
export { withStartupFlags } from "./system/garbage-collection.ts";
