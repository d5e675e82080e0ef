/** Test fixtures: the identity of member 1 of cluster c on a simulated disk. */
import type { MemberResources } from "@quorate/member";
import { silentLog } from "@quorate/platform";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import { SimDisk } from "@quorate/wal/testing";
import { type IdentityDeps, MemberIdentity } from "../member-identity.ts";

export const OWN_URL = "https://10.0.0.1:2380";

export function newDisk(): SimDisk {
  const disk = new SimDisk({ random: new SeededRandom(1) });
  for (const directory of ["/data", "/data/member"]) disk.makeDirectory(directory);
  return disk;
}

export function depsOn(disk: SimDisk): IdentityDeps {
  return { disk, clock: new ManualPlatform(), random: new SeededRandom(2), log: silentLog };
}

/** Opens an identity on `disk`. The member bootstraps its cluster if the disk has no identity file. */
export function identityOn(disk: SimDisk, id = 1n, peerUrl: string = OWN_URL, canMove = true): MemberIdentity {
  const state = { membership: { clusterId: 0xcn } } as MemberResources["state"];
  const hasBootstrapped = !disk.exists("/data/member/identity");
  return new MemberIdentity({ id, state, hasBootstrapped }, peerUrl, "/data", depsOn(disk), canMove);
}
