/**
 * Honors ETCD_ROOT_PASSWORD. The calls are made inside the process, before the client ports open, so no client ever
 * finds the store without authentication. Several members may do this at once: the steps can be repeated, and once one
 * member has enabled authentication, the others' steps are denied.
 */
import { ERRORS } from "@quorate/api";
import * as messages from "@quorate/api/messages";
import { localAuthMethods, type Member } from "@quorate/member";
import { type Log, sleep } from "@quorate/platform";
import type { ServerPeer } from "@quorate/rpc";

const ATTEMPTS = 5;
const RETRY_MS = 1000;
/** A caller without credentials. Its connection only identifies it in queues, so it needs no socket. */
const ORIGIN = {
  assumedUser: undefined,
  audit: undefined,
  connection: { streamCount: 1, isClosed: false, peerCommonName: null, state: undefined } as ServerPeer,
  deadlineMs: Number.POSITIVE_INFINITY,
  metadata: () => undefined,
  metadataBytes: () => undefined,
  peerCommonName: null,
};

/**
 * Resolves when authentication is on, or the member is stopping. If it is off, the user root is first created or gets
 * `password`. If it is on already, nothing changes. Rejects if it cannot be enabled.
 */
export async function enableAuthentication(member: Member, password: string, log: Log): Promise<void> {
  if (member.state.auth.isEnabled)
    return log.info("authentication is already enabled, so ETCD_ROOT_PASSWORD changes nothing");
  const methods = localAuthMethods(member);
  /** Resolves with the error message, or null. */
  const call = <Request extends object>(
    name: string,
    type: messages.MessageType<Request>,
    request: messages.Init<Request>,
  ): Promise<string | null> =>
    new Promise((resolve) => {
      // All these responses hold only a header.
      const method = { path: `/etcdserverpb.Auth/${name}`, request: type, response: messages.AuthEnableResponse };
      methods.unary(ORIGIN, method, request, (failure) => resolve(failure?.message ?? null));
    });
  const root = { name: "root", password };
  for (let attempt = 1; !member.isStopping; attempt++) {
    // A user that was added with --no-password cannot get one.
    if (member.state.auth.passwordHashOf("root")?.length === 0)
      await call("UserDelete", messages.AuthUserDeleteRequest, { name: "root" });
    let error = await call("UserAdd", messages.AuthUserAddRequest, root);
    // While authentication was off, anyone could have created root.
    if (error === ERRORS.UserAlreadyExists.message)
      error = await call("UserChangePassword", messages.AuthUserChangePasswordRequest, root);
    error ??= await call("UserGrantRole", messages.AuthUserGrantRoleRequest, { user: "root", role: "root" });
    error ??= await call("AuthEnable", messages.AuthEnableRequest, {});
    if (member.state.auth.isEnabled) return log.info("authentication is enabled, as ETCD_ROOT_PASSWORD asks");
    if (attempt === ATTEMPTS)
      throw new Error(`ETCD_ROOT_PASSWORD is set, and authentication cannot be enabled: ${error}`);
    await sleep(member.options.timers, RETRY_MS);
  }
}
