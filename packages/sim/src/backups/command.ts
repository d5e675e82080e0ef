/** Draws where an operator types a command and what it asks for, and gathers the catalog's input as the commands do. */
import type { Moment } from "@quorate/backups/catalog/archive";
import { type Catalog, catalogOf } from "@quorate/backups/catalog/catalog";
import type { OwnCluster } from "@quorate/backups/catalog/own-cluster";
import { backupOf } from "@quorate/backups/format/backup-names";
import type { Prng } from "../engine/prng.ts";
import type { ClusterData, Machine } from "./backup-member.ts";
import { BUCKET, Destination } from "./destination.ts";
import type { Installation } from "./installation.ts";
import type { World } from "./world.ts";
import { revisionOf } from "./writes.ts";

export interface Command {
  /** "running": a working member has responded. "stopped": there are only the records of members that do not work. */
  readonly site: "running" | "stopped" | "new machine";
  readonly machine: Machine;
  /** The cluster that the operator means. */
  readonly data: ClusterData;
  readonly moment: Moment;
  /** The backup that the operator names. */
  readonly name: string | undefined;
  readonly destination: Destination;
  readonly isUnreadable: boolean;
  readonly catalog: Catalog;
}

/** Returns null if the command would have no trace of the cluster that is meant. */
export function drawCommand(world: World, installation: Installation, rng: Prng): Command | null {
  const { machines, data, loaded } = installation;
  installation.noteDisowned();
  const machine = rng.pick(machines);
  const cluster = rng.oneIn(3) ? null : askCluster(world, installation, machine, rng);
  const isRunning = cluster?.members.some(({ report }) => report.isReady);
  const siteInCluster = isRunning ? "running" : "stopped";
  const site = cluster === null ? "new machine" : siteInCluster;

  const { place } = machine.destination;
  const destination =
    cluster === null
      ? new Destination(
          place,
          machines.map((each) => each.destination),
        )
      : machine.destination;

  // Until a cluster has made a backup, no file shows that its disks were replaced.
  const sinceLoad = data.stored.slice(loaded.data.stored.length);
  const backups = sinceLoad.filter(({ name }) => destination.files.has(name) && backupOf(name) !== null);
  if (site !== "running" && backups.length === 0) return null;

  const name = rng.oneIn(4) ? rng.pickIfAny(backups)?.name : undefined;
  const isUnreadable = world.features.hasUnreadableSources && rng.oneIn(6);
  const source = isUnreadable ? { place, problem: "access is denied", remedy: "log in" } : destination.listing();
  const catalog = catalogOf({ sources: [source], cluster });

  const mayMeanReplaced = cluster !== null && name === undefined && rng.oneIn(4);
  const moment = drawMoment(world, mayMeanReplaced ? (data.replaced[0] ?? data) : data, rng);
  return { site, machine, data, moment, name, destination, isUnreadable, catalog };
}

function drawMoment(world: World, { writes, firstRevision }: ClusterData, rng: Prng): Moment {
  const write = rng.pickIfAny(writes.filter(({ revision }) => revision > firstRevision));
  if (write === null || rng.oneIn(2)) return rng.oneIn(2) ? {} : { timeMs: world.tick() };

  return rng.oneIn(2) ? { revision: write.revision } : { timeMs: write.timeMs };
}

function askCluster(world: World, installation: Installation, here: Machine, rng: Prng): OwnCluster {
  const { machines, data, working } = installation;
  const nowMs = world.tick();
  const isCutOff = rng.oneIn(3);
  // A recovery reads the data directory. Other commands are clients, which get listings and the revision.
  const isClient = !isCutOff && working.length > 0 && rng.oneIn(2);

  const responding = isCutOff ? [] : machines.filter(({ member }) => member !== null);
  const members = responding.map(({ name, member }) => ({
    name,
    report: member!.report(nowMs, working.length > 0),
    listed: isClient && world.features.hasLocalDirectories ? member!.list() : undefined,
  }));
  const silent = machines.filter((machine) => !responding.includes(machine) && (isClient || machine !== here));

  return {
    clusterId: data.clusterId,
    replaces: data.replaced.map(({ clusterId }) => clusterId),
    members,
    silent: silent.map(({ name }) => name),
    saved: isClient ? [] : [here.saved],
    isSharedByAll: (place) => place === BUCKET,
    revision: isClient ? revisionOf(data.writes) : undefined,
  };
}
