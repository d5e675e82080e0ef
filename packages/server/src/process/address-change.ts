/** Prepares the move of a member with the cluster's own CA to the address that it has now. lifecycle/src/address/move.ts decides. */
import { Move, type MoveOptions } from "@quorate/lifecycle/address/move";
import { decodeJoinToken, FOR_OBSERVERS } from "@quorate/lifecycle/join/join-token";
import type { BuiltInCaConfig } from "../config/address-flag.ts";
import { peerUrlOf } from "../config/join-flags.ts";
import { BuiltInCa, isValidForHost } from "../pki/built-in-ca.ts";

/** Call after the member's certificate was renewed for its address, if it has the CA key. */
export function moveOf(
  { directory, autoBootstrap, host, joinToken, newPeerUrls }: BuiltInCaConfig,
  options: Omit<MoveOptions, "hasCertificate" | "joinsAs" | "newUrls" | "seeds">,
): Move {
  const tokenId = joinToken === null ? FOR_OBSERVERS : decodeJoinToken(joinToken).memberId;
  const certificate = new BuiltInCa(directory).ownCertificate;
  return new Move({
    ...options,
    hasCertificate: certificate !== null && isValidForHost(certificate, host),
    joinsAs: tokenId === FOR_OBSERVERS ? null : tokenId,
    newUrls: newPeerUrls,
    seeds: autoBootstrap?.seeds.map(peerUrlOf) ?? [],
  });
}
