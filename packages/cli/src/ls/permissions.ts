/** Tells a user whose list was refused which prefixes their roles allow. */
import { PermissionType, prefixEnd } from "@quorate/api";
import { StoreError } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { quoted } from "@quorate/platform";
import { CommandError } from "../command/errors.ts";
import { displayText } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import { errorKindOf, failureOf } from "../session/session-command.ts";

/** True if the member refused a request because the user's roles do not allow it. */
export function isDenied(error: unknown): boolean {
  return errorKindOf(error) === "PermissionDenied";
}

/** A `catch` handler that returns null if the user lacks a permission. */
export function nullIfDenied(error: unknown): null {
  if (isDenied(error)) return null;
  throw error;
}

/** Returns the error to show for `denial`, for which {@link isDenied} holds. The denied request is only a probe of `prefix`. */
export async function explainDenial(session: Session, denial: unknown, prefix: Uint8Array): Promise<CommandError> {
  const prefixes = await readablePrefixes(session);
  const rule = `ls needs permission to read ${prefix.length === 0 ? "all keys" : `the whole prefix ${quoted(prefix)}`}`;
  const advice = prefixes.length === 0 ? rule : `${rule}. You may list: ${prefixes.join(" ")}`;
  return new CommandError(`${failureOf(denial).message}\n${advice}`);
}

/** Users may read their own roles, but must ask by name. Returns no prefixes without --user, or if a call fails. */
async function readablePrefixes(session: Session): Promise<string[]> {
  const name = session.values.text("user").split(":")[0]!;
  if (name === "") return [];

  const prefixes = new Set<string>();
  try {
    const { roles } = await session.call(methods.userGet, { name });
    for (const role of roles) {
      const { perm } = await session.call(methods.roleGet, { role });
      for (const { permType, key, rangeEnd } of perm) {
        const isPrefix = prefixEnd(key).equals(rangeEnd);
        if (isPrefix && permType !== PermissionType.WRITE) prefixes.add(displayText(key));
      }
    }
  } catch (error) {
    if (error instanceof StoreError) return [];
    throw error;
  }

  return [...prefixes].sort();
}
