/** The thread in which a member runs that another program has started in its process. */
import { runMemberThread } from "./embedded-member.ts";

await runMemberThread();
