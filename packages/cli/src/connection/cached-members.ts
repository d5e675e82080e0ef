/** Reads the member list of a local cluster from the members' files, which works while it is stopped too. */
import { join } from "node:path";
import { readCachedMemberList } from "@quorate/host/data-directory/member-list-cache";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import type { MemberConfig } from "./cluster-config.ts";

/** Returns one of these members' cached member lists, or undefined. It names a witness if any of them does. */
export function localMemberList(directory: string, members: readonly MemberConfig[]): CachedMemberList | undefined {
  const lists = members.flatMap(({ name }) => readCachedMemberList(join(directory, name)) ?? []);
  return lists.find(({ witness }) => witness !== undefined) ?? lists[0];
}
