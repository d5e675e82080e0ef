/** Kubernetes' API server with the endpoints of three members, of which one is sick but not dead. */
import assert from "node:assert/strict";
import { randomBytes, randomUUID } from "node:crypto";
import { test } from "node:test";
import {
  cutFromLeader,
  cutFromPeers,
  deaf,
  type Fault,
  largePacketsDropped,
  lossyLink,
  stalledDisk,
  thinLink,
} from "../harness/gray/faults.ts";
import { Testbed, withoutTestbed } from "../harness/gray/testbed.ts";
import { sleep, until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { ControlPlane } from "./control-plane.ts";
import type { Metadata } from "./objects.ts";

const MAPS = "/api/v1/namespaces/default/configmaps";
const LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases/kube-controller-manager";

/** Together, these need more than a thin link carries. */
const CREATE_INTERVAL_MS = 66;
const OBJECT_BYTES = 4000;
const SLOW_MS = 1000;
const WATCH_BACKOFF_MS = 100;
/** The API server uses its endpoints in turn, so a sick member that it still used would break a streak of this length. */
const STREAK = 30;
/** Leaves time for a streak before or after a pause of the machine. */
const OBSERVATION_MS = 8000;
/** Less than a sick member's third, and more than the creations that are still in progress at the end. */
const BAD_SHARE_MAX = 0.25;

const FAULTS: readonly (readonly [name: string, role: "leader" | "follower", fault: Fault, deadlineMs: number])[] = [
  ["the leader's disk stalls", "leader", stalledDisk, 5000],
  ["a follower's disk stalls", "follower", stalledDisk, 5000],
  ["the leader is cut from its peers", "leader", cutFromPeers, 5000],
  ["a follower is cut from the leader", "follower", cutFromLeader, 5000],
  ["the leader is deaf", "leader", deaf, 5000],
  ["a follower's link loses packets", "follower", lossyLink, 10_000],
  ["a follower's link drops large packets", "follower", largePacketsDropped, 10_000],
  ["a follower's link is thin", "follower", thinLink, 10_000],
];

interface Creation {
  /** Set once the object is created, unless that was slow. */
  uid?: string;
}

interface Lease {
  readonly spec: { readonly renewTime: string };
}

const skip = without("kube-apiserver", "kube-controller-manager") || withoutTestbed();

test("the API server keeps serving, and the controller manager keeps its lease", { skip, timeout: 540_000 }, (t) =>
  Testbed.with({}, async (testbed) => {
    const { cluster } = testbed;
    const plane = new ControlPlane("127.0.0.1", testbed.directory);
    t.after(() => plane.stop());
    await plane.startApiServer(cluster.members.map(({ clientUrl }) => clientUrl).join());
    await plane.startControllers([], ["--leader-elect=true"]);

    // A member that has no leader ends its watches, and the API server then ends those of its clients.
    const watchAgain = async (): Promise<void> => {
      t.diagnostic(`the API server ended the watch at ${new Date().toISOString()}`);

      // The API server may refuse new watches for a moment. Kubernetes' clients ask again too.
      while (!t.signal.aborted) {
        try {
          watched = await plane.mirror(MAPS, watchAgain);
          return;
        } catch {
          await sleep(WATCH_BACKOFF_MS);
        }
      }
    };
    let watched: ReadonlyMap<string, unknown> = await plane.mirror(MAPS, watchAgain);

    for (const [name, role, fault, deadlineMs] of FAULTS) {
      await cluster.untilHealthy();
      const victim = await cluster[role]();
      const during = `while ${name} (${victim.name}, from ${new Date().toISOString()})`;
      const heal = await fault(testbed, victim);
      await createObjects(plane, deadlineMs);

      const creations = await createObjects(plane, OBSERVATION_MS);
      const marks = creations.map(({ uid }) => markOf(uid, watched)).join("");
      t.diagnostic(`${during}: ${marks}`);
      assert.ok(marks.includes(".".repeat(STREAK)), `objects are created and watched ${during}: ${marks}`);
      const badShare = marks.replaceAll(".", "").length / marks.length;
      assert.ok(badShare <= BAD_SHARE_MAX, `most objects are created and watched ${during}: ${marks}`);

      await untilLeaseRenewed(plane, during);
      await heal();
    }
  }),
);

/** Creates objects at a fixed rate, and does not wait for the responses. */
async function createObjects(plane: ControlPlane, durationMs: number): Promise<Creation[]> {
  const creations: Creation[] = [];
  while (creations.length < durationMs / CREATE_INTERVAL_MS) {
    const creation: Creation = {};
    creations.push(creation);

    const map = {
      metadata: { name: randomUUID() },
      binaryData: { bytes: randomBytes(OBJECT_BYTES).toString("base64") },
    };
    const sentMs = performance.now();
    plane.call<{ metadata: Metadata }>("POST", MAPS, map).then(
      (created) => {
        if (performance.now() - sentMs < SLOW_MS) creation.uid = created!.metadata.uid;
      },
      () => {},
    );
    await sleep(CREATE_INTERVAL_MS);
  }
  return creations;
}

/** Returns "x" for a creation that failed or was slow, "w" for one that the watch lacks, and otherwise ".". */
function markOf(uid: string | undefined, watched: ReadonlyMap<string, unknown>): string {
  if (uid === undefined) return "x";
  return watched.has(uid) ? "." : "w";
}

async function untilLeaseRenewed(plane: ControlPlane, during: string): Promise<void> {
  const sinceMs = Date.now();
  await until(`the controller manager renews its lease ${during}`, async () => {
    plane.assertControllersRun();
    const lease = await plane.call<Lease>("GET", LEASE);
    return Date.parse(lease!.spec.renewTime) > sinceMs;
  });
}
