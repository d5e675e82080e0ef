/** API calls of the "Users and roles" page. Each call, even a read, adds an entry to the Raft log. */

import { CallError, isDenied, isFromLearner, type Member } from "../member/api-client.ts";
import { bytesOfBase64, jsonRangeOf, type KeyRange } from "../member/bytes.ts";
import { CERTIFICATE_TOKEN } from "../member/local-proxy.ts";
import { ALL_KEYS, type Permission, widened } from "./permissions.ts";

/** The user and the role that may do everything. */
export const ROOT = "root";

/** Natural sort order: worker-2 comes before worker-10. */
const BY_NAME = new Intl.Collator("en", { numeric: true });

/** Responses omit the permission type if it is READ. */
type PermissionType = "READ" | "WRITE" | "READWRITE";

export async function isAuthenticationOn(member: Member, signal?: AbortSignal): Promise<boolean> {
  const { enabled = false } = await member.call<{ enabled?: boolean }>("/v3/auth/status", {}, signal);
  member.noteAuthentication(enabled);
  return enabled;
}

export async function turnAuthentication(member: Member, isOn: boolean): Promise<void> {
  await manage(member, isOn ? "enable" : "disable", {});
  member.noteAuthentication(isOn);
}

export async function listUsers(member: Member, signal?: AbortSignal): Promise<readonly string[]> {
  const { users = [] } = await member.call<{ users?: readonly string[] }>("/v3/auth/user/list", {}, signal);
  return users.toSorted(BY_NAME.compare);
}

export async function listRoles(member: Member, signal?: AbortSignal): Promise<readonly string[]> {
  const { roles = [] } = await member.call<{ roles?: readonly string[] }>("/v3/auth/role/list", {}, signal);
  return roles.toSorted(BY_NAME.compare);
}

/** The user's roles; null if there is no such user. */
export async function readUser(member: Member, name: string, signal?: AbortSignal): Promise<readonly string[] | null> {
  const request = member.call<{ roles?: readonly string[] }>("/v3/auth/user/get", { name }, signal);
  const answer = await nullIf(request, "user name not found");
  return answer === null ? null : (answer.roles ?? []);
}

/** Returns the role's permissions, or null if there is no such role. */
export async function readRole(
  member: Member,
  role: string,
  signal?: AbortSignal,
): Promise<readonly Permission[] | null> {
  // The root role allows everything, even if it was never created.
  if (role === ROOT) return [ALL_KEYS];
  const request = member.call<{ perm?: readonly { permType?: PermissionType; key?: string; range_end?: string }[] }>(
    "/v3/auth/role/get",
    { role },
    signal,
  );
  const answer = await nullIf(request, "role name not found");
  if (answer === null) return null;
  return (answer.perm ?? []).map(({ permType = "READ", key, range_end }) => ({
    key: bytesOfBase64(key),
    end: bytesOfBase64(range_end),
    canRead: permType !== "WRITE",
    canWrite: permType !== "READ",
  }));
}

async function nullIf<Answer>(request: Promise<Answer>, message: string): Promise<Answer | null> {
  try {
    return await request;
  } catch (error) {
    if (error instanceof CallError && error.message.includes(message)) return null;
    throw error;
  }
}

/** Changes users or roles. `method` is an auth API method such as "user/add", and `request` holds its fields. */
export async function manage(member: Member, method: string, request: object): Promise<void> {
  await member.write(`/v3/auth/${method}`, request).catch((error: Error) => {
    throw refusedText(error);
  });
}

/** Adds a user. With an empty `password`, the user can log in only with a client certificate, until it gets one. */
export function addUser(member: Member, name: string, password: string): Promise<void> {
  return manage(member, "user/add", { name, password });
}

/** Adds a permission to a role. The API replaces a permission for the same range, so the role's own is sent along. */
export async function grant(member: Member, role: string, added: Permission): Promise<void> {
  const { canRead, canWrite, ...range } = widened(added, (await readRole(member, role)) ?? []);
  const permType: PermissionType = canRead && canWrite ? "READWRITE" : canWrite ? "WRITE" : "READ";
  return manage(member, "role/grant", { name: role, perm: { permType, ...jsonRangeOf(range) } });
}

export function revoke(member: Member, role: string, range: KeyRange): Promise<void> {
  return manage(member, "role/revoke", { role, ...jsonRangeOf(range) });
}

/** Rewords the errors of rejected auth requests for display. Returns other errors unchanged. */
export function refusedText(error: Error): Error {
  if (isDenied(error)) return new Error("only users with the role root may see or change this");
  if (error.message.includes("invalid auth management")) {
    return new Error("authentication needs the user root with the role root; turn it off before you remove either");
  }
  return error;
}

export async function logIn(member: Member, user: string, password: string): Promise<void> {
  const authenticate = (path: string): Promise<{ token: string }> => member.call(path, { name: user, password });
  const { token } = await authenticate("/v3/auth/authenticate").catch((error: Error) => {
    // A learner rejects the normal login call, so log in through the console's own route. A learner's console is still
    // useful: it shows the cluster status and links to the other members.
    if (isFromLearner(error)) return authenticate("/ui/log-in");
    throw error;
  });
  member.logIn({ user, token });
}

/**
 * Logs in as the user in the client certificate of `quorate console`. Does nothing if the cluster has no such user, or if
 * somebody has logged in meanwhile. Rejects if the member does not respond.
 */
export async function logInWithCertificate(member: Member): Promise<void> {
  const headers = { accept: "application/json", authorization: CERTIFICATE_TOKEN };
  const { user } = (await (await fetch("certificate-user.json", { headers })).json()) as { user?: string | null };
  if (typeof user !== "string") return;
  // Every user may read their own account.
  const own = await fetch("../v3/auth/user/get", { method: "POST", headers, body: JSON.stringify({ name: user }) });
  if (own.ok && member.logIns.value.lastUser === null) member.logIn({ user, token: CERTIFICATE_TOKEN });
}

export interface RoleUsers {
  readonly names: readonly string[];
  readonly checkedCount: number;
  /** True if the limit was reached, so that some users were not checked for the role. */
  readonly hasMore: boolean;
}

const CHECKED_MAX = 100;

/** Finds the users who have a role. The API has no such query, so users are read individually, up to a limit. */
export async function usersOfRole(member: Member, role: string, signal?: AbortSignal): Promise<RoleUsers> {
  const users = await listUsers(member, signal);
  const checked = users.slice(0, CHECKED_MAX);
  const roles = await Promise.all(checked.map((user) => readUser(member, user, signal)));
  const names = checked.filter((_, i) => roles[i]?.includes(role));
  return { names, checkedCount: checked.length, hasMore: users.length > checked.length };
}
