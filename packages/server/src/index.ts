/** The entry points for starting the server, used by the CLI and by tests that run a member in their own process. */

export { FLAG_BY_NAME } from "@quorate/host/config/flags";
export { withStartupFlags } from "@quorate/host/system/garbage-collection";
export { runMemberThread } from "./process/embedded-member.ts";
export { serve } from "./process/serve.ts";
export { SERVING } from "./process/server-hooks.ts";
export type { Terminal } from "./process/terminal-output.ts";
