/** What may happen to a cluster or its files in a backup run. A seed enables each incident independently. */
import { MARKER_PREFIX } from "@quorate/backups/format/markers";
import type { Prng } from "../engine/prng.ts";
import type { ClusterData, Machine } from "./backup-member.ts";
import { type Image, Installation } from "./installation.ts";
import { MINUTE_MS, type World } from "./world.ts";
import { revisionOf } from "./writes.ts";

interface Scene {
  readonly world: World;
  readonly rng: Prng;
  readonly installations: Installation[];
  /** The one that is hit, and one of its machines. */
  readonly installation: Installation;
  readonly machine: Machine;
}

const INSTALLATION_NAMES = ["a", "b", "c"];
const RESTORE_JUMP = 1e9;

/** By the names under which they are counted. */
export const INCIDENTS: Readonly<Record<string, (scene: Scene) => void>> = {
  memberStopped({ machine }) {
    machine.member?.storeIncrement();
    machine.member = null;
  },
  memberLagged({ installation, machine: { member } }) {
    if (member !== null) member.stuckRevision ??= revisionOf(installation.data.writes);
  },
  clusterUpgraded({ installation }) {
    for (const machine of installation.machines) {
      machine.member = null;
      machine.hasOldRelease = false;
    }
  },
  machineRebooted({ installation, machine }) {
    installation.reboot(machine);
  },
  clusterRestarted({ installation }) {
    for (const machine of installation.machines) machine.member = null;
  },
  clusterRebooted({ installation }) {
    rebootAll(installation);
  },
  loadChanged({ installation }) {
    installation.isQuiet = !installation.isQuiet;
  },
  historyCompacted({ installation: { data } }) {
    data.compactRevision = revisionOf(data.writes);
  },
  clusterRolledBack({ world, installation, rng }) {
    installation.load(rng.pickIfAny(installation.images) ?? installation.image());
    if (rng.oneIn(2)) rebootAll(installation);

    noteWipeIfUnstored(world, installation);
  },
  clusterWiped({ installation }) {
    installation.load(emptyImage());
    installation.images = [];
  },
  clusterRestored(scene) {
    const { installation } = scene;
    installation.load(restoredImage(scene, [installation.data, ...installation.data.replaced]));
    installation.images = [];
  },
  clusterCloned(scene) {
    addInstallation(scene, scene.installation.image());
    noteWipeIfUnstored(scene.world, scene.installation);
  },
  restoreRehearsed(scene) {
    addInstallation(scene, restoredImage(scene, []));
  },
  clockSet({ machine, rng }) {
    machine.clockErrorMs = rng.pick([-1000, -10, 0, 0, 10, 1000]) * MINUTE_MS;
  },
  markersLost({ machine: { destination }, rng }) {
    const share = rng.pick([1, 4]);
    for (const backup of destination.backups()) if (rng.oneIn(share)) destination.deleteMarkers(backup);
  },
  fileLost(scene) {
    for (const name of victimsOf(scene)) scene.machine.destination.files.delete(name);
  },
  fileCorrupted(scene) {
    for (const name of victimsOf(scene)) scene.machine.destination.files.set(name, null);
  },
};

/** The same flags give the same cluster ID. */
export function emptyImage(): Image {
  return {
    data: { clusterId: "c1", replaced: [], firstRevision: 1, writes: [], compactRevision: 1, stored: [] },
    saved: [],
  };
}

function restoredImage({ world, installation: { data }, rng }: Scene, replaced: readonly ClusterData[]): Image {
  const kept = data.writes.slice(0, rng.below(data.writes.length + 1));
  const revision = revisionOf(data.writes) + RESTORE_JUMP;
  const clusterId = world.newId();
  const writes = [...kept, { revision, key: "restored", value: clusterId, timeMs: world.tick() }];
  return {
    data: { clusterId, replaced, firstRevision: revision, writes, compactRevision: revision, stored: [] },
    saved: [],
  };
}

function addInstallation({ world, installations, machine }: Scene, image: Image): void {
  const name = INSTALLATION_NAMES[installations.length];
  if (name === undefined) return;

  const added = new Installation(world, name, image, machine.hasOldRelease);
  rebootAll(added);
  installations.push(added);
}

/** A fork before the first backup leaves the same files as a wipe. */
function noteWipeIfUnstored({ sim }: World, { data }: Installation): void {
  if (data.stored.length === 0) sim.count("clusterWiped");
}

function rebootAll(installation: Installation): void {
  for (const machine of installation.machines) installation.reboot(machine);
}

function victimsOf({ world, machine, rng }: Scene): string[] {
  const victims = machine.destination.names.filter((name) => !name.startsWith(MARKER_PREFIX) && rng.oneIn(8));
  world.sim.trace.line("", () => victims.join(" "));
  return victims;
}
