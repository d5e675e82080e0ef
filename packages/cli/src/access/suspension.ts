/** Suspends and resumes a user, by giving and taking a role that members know (api/src/role-settings.ts). */
import { SUSPENDED_ROLE } from "@quorate/api";
import { ROOT } from "@quorate/changes/access";
import { methods } from "@quorate/client/cluster";
import { shellQuote } from "@quorate/health";
import { shellWordOf } from "@quorate/key-files/shell-word";
import { CommandError } from "../command/errors.ts";
import { displayText } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import { errorKindOf } from "../session/session-command.ts";
import { type Measure, requireEnforcement } from "./enforcement.ts";
import { authOffNote } from "./plan-text.ts";

const SUSPENSIONS: Measure = { noun: "suspensions", alternative: "take the user's roles away" };

/** Resolves with the sentences to print. Rejects with CommandError or StoreError. */
export async function suspendUser(session: Session, user: string): Promise<string[]> {
  const name = displayText(user);
  const { roles } = await session.call(methods.userGet, { name: user });
  if (roles.includes(ROOT)) {
    const hint = user === ROOT ? "change its password, and revoke its client files" : "take that role away first";
    throw new CommandError(`${name} has the role root, and so cannot be suspended`, { hint });
  }

  const { notes } = await requireEnforcement(session, SUSPENSIONS);
  await session.call(methods.roleAdd, { name: SUSPENDED_ROLE }).catch((error: unknown) => {
    if (errorKindOf(error) !== "RoleAlreadyExists") throw error;
  });
  await session.call(methods.userGrantRole, { user, role: SUSPENDED_ROLE });

  const word = shellWordOf(Buffer.from(user), shellQuote);
  const undo = `quorate access resume ${user.startsWith("-") ? "-- " : ""}${word}`;
  const done = `User ${name} is suspended. To take it back: ${undo}`;
  if ((await session.call(methods.authStatus, {})).enabled) return [...notes, done];

  const { users } = await session.call(methods.userList, {});
  return [...notes, done, authOffNote(users.includes(ROOT))];
}

/** Like {@link suspendUser}. */
export async function resumeUser(session: Session, user: string): Promise<string[]> {
  try {
    await session.call(methods.userRevokeRole, { name: user, role: SUSPENDED_ROLE });
    return [`User ${displayText(user)} is resumed.`];
  } catch (error) {
    if (errorKindOf(error) !== "RoleNotGranted") throw error;
    return [`User ${displayText(user)} is not suspended.`];
  }
}
