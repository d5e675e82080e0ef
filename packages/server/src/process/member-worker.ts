/** The entry point of the worker thread that runs an embedded member. */
import { runMemberThread } from "./embedded-member.ts";

await runMemberThread();
