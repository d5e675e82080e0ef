/** Replaces what `history`, `revert` and `undelete` need for backups, temporary files and Kubernetes' objects. */
function absent(): never {
  throw new Error("the playground has no files, backups or Kubernetes objects");
}

export {
  absent as errorOfLines,
  absent as gatherCatalog,
  absent as openUnlinked,
  absent as sourceOf,
  absent as tmpdir,
  // The commands import these when they need them.
  absent as decoderOf,
  absent as readIdentities,
  absent as stateInBackups,
  absent as undeleteObjects,
};

export async function askCluster(): Promise<{ members: []; silent: [] }> {
  return { members: [], silent: [] };
}

export function noDestinationText(): string {
  return "the playground has no backups";
}

export function refuseBeingDeleted<Plan>(_session: unknown, _reader: unknown, plan: Plan): Plan {
  return plan;
}
