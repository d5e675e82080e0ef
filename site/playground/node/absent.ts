/** Replaces what `history` and `undelete` need for backups, temporary files and Kubernetes' objects. */
function absent(): never {
  throw new Error("the playground has no files, backups or Kubernetes objects");
}

export {
  absent as backupOf,
  absent as inventoryOfDestination,
  absent as inventoryOfMembers,
  absent as isEncryptedName,
  absent as latestHistoryIn,
  absent as listArchive,
  absent as openDestination,
  absent as openUnlinked,
  absent as ownAmong,
  absent as sourceOf,
  absent as tmpdir,
  // The commands import these when they need them.
  absent as decoderOf,
  absent as readIdentities,
  absent as undeleteObjects,
};

export function refuseBeingDeleted<Plan>(_session: unknown, _reader: unknown, plan: Plan): Plan {
  return plan;
}
