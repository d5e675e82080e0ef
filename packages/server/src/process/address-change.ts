/**
 * Prepares the address change of a member that uses the built-in CA. The `Move` class of the lifecycle package makes
 * the decisions.
 */

import type { BuiltInCaConfig } from "@quorate/host/config/address-flag";
import { peerUrlOf } from "@quorate/host/config/join-flags";
import { BuiltInCa, isValidForHost } from "@quorate/host/pki/built-in-ca";
import { Move, type MoveOptions } from "@quorate/lifecycle/address/address-change";
import { decodeJoinToken, FOR_OBSERVERS } from "@quorate/lifecycle/join/join-token";
import { idText } from "@quorate/membership";

/**
 * Creates the {@link Move} that changes the member's address. If the member has the CA key, call this after its
 * certificate has been renewed for the new address.
 */
export function moveOf(
  { directory, autoBootstrap, host, joinToken, newPeerUrls }: BuiltInCaConfig,
  options: Omit<MoveOptions, "hasCertificate" | "joinsAs" | "newUrls" | "seeds">,
): Move {
  const tokenId = joinToken === null ? FOR_OBSERVERS : decodeJoinToken(joinToken).memberId;
  const { ownCertificate: certificate, usedIds } = new BuiltInCa(directory);
  return new Move({
    ...options,
    hasCertificate: certificate !== null && isValidForHost(certificate, host),
    joinsAs: tokenId === FOR_OBSERVERS || usedIds.includes(idText(tokenId)) ? null : tokenId,
    newUrls: newPeerUrls,
    seeds: autoBootstrap?.seeds.map(peerUrlOf) ?? [],
  });
}
