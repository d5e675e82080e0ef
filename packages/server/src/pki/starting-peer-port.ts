/**
 * Holds the requests to a starting member's peer port until it has asked the voters for their certificate registries.
 *
 * While the member was down, the CA may have been rotated, or a removed member revoked. It would still admit their
 * certificates, and send them its database or take their Raft messages. Merging a voter's registry closes those
 * connections, so their requests never reach a handler.
 */
import type { IncomingMessage, RequestListener } from "node:http";
import { ROUTES } from "@quorate/host/peers/routes";
import type { RegistryService } from "@quorate/lifecycle/pki/registry-service";

/**
 * Members that start together ask each other for the registry. Members that have moved ask each other for their identity
 * before they start.
 */
const NEVER_HELD: readonly string[] = [ROUTES.registry.path, ROUTES.identity.path];

/**
 * Wraps the peer port's router. A caller for which `hasOwnKey` is true gets the health report at once. That is
 * `cluster status` on this machine, which can read the data directory anyway.
 */
export function heldWhileStarting(
  registry: Pick<RegistryService, "hasAskedVoters" | "afterAskingVoters">,
  hasOwnKey: (request: IncomingMessage) => boolean,
  router: RequestListener,
): RequestListener {
  const isExempt = (request: IncomingMessage): boolean => {
    const path = request.url!.split("?")[0]!;
    return NEVER_HELD.includes(path) || (path === ROUTES.report.path && hasOwnKey(request));
  };
  return (request, response) => {
    if (registry.hasAskedVoters || isExempt(request)) return router(request, response);
    registry.afterAskingVoters(() => {
      if (registry.hasAskedVoters && !request.socket.destroyed) router(request, response);
      else request.socket.destroy();
    });
  };
}
