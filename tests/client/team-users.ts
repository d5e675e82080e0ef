/** Users with roles for prefixes, for tests of what a client may do. */
import { encodeRoleSetting, type LimitName, PermissionType, prefixEnd } from "@quorate/api";
import { connect, type Store } from "@quorate/client";
import { methods } from "@quorate/client/cluster";

/** Turns authentication on, with root and a user for each list of prefixes to read and write. All have the password "secret". */
export async function addUsers(
  endpoint: string,
  prefixesByUser: Readonly<Record<string, readonly string[]>>,
): Promise<void> {
  await using store = connect(endpoint);
  const { cluster } = store.core;
  for (const [name, prefixes] of Object.entries({ ...prefixesByUser, root: [] })) {
    await cluster.call(methods.userAdd, { name, password: "secret" });
    await cluster.call(methods.roleAdd, { name });
    await cluster.call(methods.userGrantRole, { user: name, role: name });
    for (const key of prefixes.map((prefix) => Buffer.from(prefix))) {
      const perm = { permType: PermissionType.READWRITE, key, rangeEnd: prefixEnd(key) };
      await cluster.call(methods.roleGrantPermission, { name, perm });
    }
  }
  await cluster.call(methods.authEnable, {});
}

/** Gives the role of one of these users a limit. */
export async function setLimit(root: Store, role: string, name: LimitName, max: number): Promise<void> {
  const perm = encodeRoleSetting({ kind: "limit", name, max });
  await root.core.cluster.call(methods.roleGrantPermission, { name: role, perm });
}
