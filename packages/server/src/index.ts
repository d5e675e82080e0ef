/** The server as others start it: the CLI, and tests that run a member in their own process. */

export { FLAG_BY_NAME } from "./config/flags.ts";
export type { PeerHooks, PeerRequest } from "./peers/peer-hooks.ts";
export { runMemberThread } from "./running/embedded-member.ts";
export type { ServerHooks } from "./running/hooks.ts";
export { SERVING } from "./running/hooks.ts";
export { serve } from "./running/serve.ts";
