/** Finds out from the members' files whether a local cluster has a witness, which works while it is stopped too. */
import { join } from "node:path";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { readCachedMemberList } from "@quorate/server/member-list-cache";
import type { MemberConfig } from "./cluster-config.ts";

/** Returns the first of these members' cached member lists that names a witness, or undefined. */
export function listWithWitness(directory: string, members: readonly MemberConfig[]): CachedMemberList | undefined {
  return members
    .flatMap(({ name }) => readCachedMemberList(join(directory, name)) ?? [])
    .find(({ witness }) => witness !== undefined);
}
