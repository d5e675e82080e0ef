/** Reads and changes a cluster's users and roles, through etcd's Auth service alone. */
import { randomBytes, X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { ROOT, type Step, type StoredAccess } from "@quorate/changes/access";
import { type Cluster, methods } from "@quorate/client/cluster";
import { nullOnError } from "@quorate/platform";
import { CommandError } from "../command/errors.ts";
import type { Session } from "../session/session.ts";
import { errorKindOf } from "../session/session-command.ts";

export interface ClusterAccess extends StoredAccess {
  readonly isAuthEnabled: boolean;
  /** Grows with every change of a user or role. */
  readonly authRevision: number;
}

const READINGS_MAX = 3;
const CALLS_AT_ONCE = 64;
const PASSWORD_BYTES = 32;

/** Reads all users and roles at one auth revision. Rejects with StoreError or CommandError. */
export async function readClusterAccess(cluster: Cluster): Promise<ClusterAccess> {
  for (let count = 0; count < READINGS_MAX; count++) {
    const { enabled, authRevision } = await cluster.call(methods.authStatus, {});
    const stored = await listAll(cluster).catch(nullIfDeleted);
    if ((await readAuthRevision(cluster)) !== authRevision) continue;

    if (stored === null)
      throw new CommandError("a user or role is listed, but cannot be read: its name may not be UTF-8");
    return { ...stored, isAuthEnabled: enabled, authRevision };
  }
  throw new CommandError("somebody else keeps changing users or roles, so they could not be read");
}

export async function readAuthRevision(cluster: Cluster): Promise<number> {
  return (await cluster.call(methods.authStatus, {})).authRevision;
}

async function listAll(cluster: Cluster): Promise<StoredAccess> {
  const { roles } = await cluster.call(methods.roleList, {});
  const { users } = await cluster.call(methods.userList, {});
  return {
    roles: await getEach(roles, async (role) => (await cluster.call(methods.roleGet, { role })).perm),
    users: await getEach(users, async (name) => (await cluster.call(methods.userGet, { name })).roles),
  };
}

async function getEach<Value>(
  names: readonly string[],
  get: (name: string) => Promise<Value>,
): Promise<Map<string, Value>> {
  const found = new Map<string, Value>();
  for (let start = 0; start < names.length; start += CALLS_AT_ONCE) {
    const batch = names.slice(start, start + CALLS_AT_ONCE);
    const values = await Promise.all(batch.map(get));
    for (const [i, name] of batch.entries()) found.set(name, values[i]!);
  }
  return found;
}

function nullIfDeleted(error: unknown): null {
  const kind = errorKindOf(error);
  if (kind === "UserNotFound" || kind === "RoleNotFound") return null;
  throw error;
}

/** Rejects with StoreError. The client logs in again by itself when a step has made its token old. */
export function callStep(cluster: Cluster, step: Step): Promise<unknown> {
  switch (step.kind) {
    case "add-role":
      return cluster.call(methods.roleAdd, { name: step.role });
    case "delete-role":
      return cluster.call(methods.roleDelete, { role: step.role });
    case "add-user":
      return addUser(cluster, step.user);
    case "delete-user":
      return cluster.call(methods.userDelete, { name: step.user });
    case "grant-role":
      return cluster.call(methods.userGrantRole, { user: step.user, role: step.role });
    case "revoke-role":
      return cluster.call(methods.userRevokeRole, { name: step.user, role: step.role });
    case "grant-permission":
      return cluster.call(methods.roleGrantPermission, { name: step.role, perm: step.permission });
    case "revoke-permission": {
      const { key, rangeEnd } = step.permission;
      return cluster.call(methods.roleRevokePermission, { role: step.role, key, rangeEnd });
    }
  }
}

/**
 * The user gets a password that nobody knows. With `noPassword` it could never get another one, and etcd lets anybody
 * log in with an empty one (tests/access-beside-etcd.test.ts).
 */
async function addUser(cluster: Cluster, name: string): Promise<void> {
  await cluster.call(methods.userAdd, { name, password: randomBytes(PASSWORD_BYTES).toString("base64") });

  // A member refuses to enable authentication while root has no way to log in, which an unknown password would hide.
  if (name === ROOT) await cluster.call(methods.userChangePassword, { name });
}

/** Returns the name under which the session is logged in, or null if its credentials do not tell. */
export async function callerName(session: Session): Promise<string | null> {
  const { user, tls } = await session.credentials();
  if (user !== null && "name" in user) return user.name;

  const name: unknown = nullOnError(() => (user === null ? commonNameIn(tls?.cert) : userNameIn(user.token)));
  return typeof name === "string" ? name : null;
}

/** `cert` is PEM, or its path. */
function commonNameIn(cert: unknown): unknown {
  if (typeof cert !== "string") return null;
  return new X509Certificate(cert.includes("-----BEGIN") ? cert : readFileSync(cert)).toLegacyObject().subject.CN;
}

function userNameIn(jwt: string): unknown {
  return JSON.parse(Buffer.from(jwt.split(".")[1] ?? "", "base64url").toString()).username;
}
