/** Adapts a member's state for the HTTP endpoints /health, /version and /metrics. */

import { AlarmType, ERRORS } from "@quorate/api";
import { FILES_GONE, type FitnessReport, ownCauseText } from "@quorate/health";
import { VERSIONS } from "@quorate/membership";
import { NO_NODE } from "@quorate/raft";
import type { ReadWaiter } from "../../consensus/read-index-batcher.ts";
import type { MemberView } from "../../member-view.ts";

/** The member state that the HTTP health, version and metrics endpoints read. */
export interface MemberStatus {
  readonly versions: { readonly etcd: string; readonly own: string };
  /** Returns the cluster version; null until the cluster has decided on one. */
  clusterVersion(): string | null;
  storageVersion(): string | null;
  /** Calls `done` with whether a leader is known, after waiting for an election in progress. */
  hasLeader(done: (isKnown: boolean) => void): void;
  /** True if the member is a learner, and therefore rejects most requests. False for an observer. */
  isLearner(): boolean;
  /** Returns the types of all active alarms in the cluster. */
  alarms(): readonly ("NOSPACE" | "CORRUPT")[];
  /**
   * Performs a serializable or linearizable test read. Calls `done` with null on success, or with the error message.
   */
  probeRead(isSerializable: boolean, done: (problem: string | null) => void): void;
  metricsText(): string;
  /** Counts a finished health check in the metrics. `name` is the name of the check, or "" for /health as a whole. */
  checked(kind: "health" | "livez" | "readyz", name: string, isOk: boolean): void;
}

export function memberStatusOf(
  member: MemberView,
  metrics: { render(): string } & Pick<MemberStatus, "checked">,
): MemberStatus {
  /**
   * The /metrics text, cached for one event-loop turn, because an HTTP/2 client can send a thousand requests at once.
   */
  let metricsText: string | null = null;
  // An observer with no member to replicate from fails its health checks immediately, so that a load balancer does not
  // have to wait.
  const isPartitioned = (): boolean => member.upstream?.sourceId === NO_NODE;
  return {
    ...versionsOf(member),
    hasLeader: (done) => {
      if (isPartitioned()) done(member.consensus.leader !== NO_NODE);
      else member.leaderWaits.whenDecided(done);
    },
    isLearner: () => member.isLearner && !member.isObserver,
    alarms: () =>
      member.state.alarms
        .list(AlarmType.NONE)
        .map((each) => (each.alarm === AlarmType.CORRUPT ? "CORRUPT" : "NOSPACE")),
    probeRead: (isSerializable, done) => {
      if (member.areFilesGone) done(FILES_GONE);
      // A serializable read cannot fail otherwise, because the state is in this process.
      else if (isSerializable) done(null);
      else if (isPartitioned()) done("this observer follows no member");
      else if (member.fitness.isRedirecting) done(withCause(UNFIT, member.fitness.report));
      else readUnlessUnfit(member, done);
    },
    metricsText: () => {
      if (metricsText === null) {
        metricsText = metrics.render();
        member.options.timers.nextTurn(() => {
          metricsText = null;
        });
      }
      return metricsText;
    },
    checked: (kind, name, isOk) => metrics.checked(kind, name, isOk),
  };
}

const UNFIT = "this member is unfit";

/**
 * Performs a linearizable read, and gives it up once the member redirects, or has had no leader for a whole request
 * timeout. A member that is only slow waits, because a load balancer would otherwise drop all members of a slow cluster.
 */
function readUnlessUnfit(member: MemberView, done: (problem: string | null) => void): void {
  const { consensus, fitness, options } = member;
  let isOver = false;
  let timer = options.timers.after(options.heartbeatMs, checkFitness);

  function finish(problem: string | null): void {
    if (isOver) return;
    isOver = true;
    timer.cancel();
    done(problem === null ? null : withCause(problem, fitness.report));
  }

  function checkFitness(): void {
    const { isRedirecting, cause, delayMs } = fitness.report;
    const isLongLeaderless =
      cause === "no-leader" && consensus.leader === NO_NODE && delayMs >= member.requestTimeoutMs;
    if (isRedirecting || isLongLeaderless) {
      finish(isRedirecting ? UNFIT : "this member cannot serve");
      member.flush();
    } else {
      timer = options.timers.after(options.heartbeatMs, checkFitness);
    }
  }

  readAcrossElection(member, finish);
}

function withCause(problem: string, fitness: FitnessReport): string {
  return fitness.verdict === "fit" ? problem : `${problem}: ${ownCauseText(fitness)}`;
}

/** Performs a linearizable read. If it fails because the leader changed, retries once when the new leader is known. */
function readAcrossElection({ consensus, leaderWaits }: MemberView, done: (problem: string | null) => void): void {
  const last: ReadWaiter = { readReady: () => done(null), readFailed: (reason) => done(ERRORS[reason].message) };
  consensus.read({
    ...last,
    readFailed: (reason) => {
      if (reason !== "LeaderChanged") return last.readFailed(reason);
      leaderWaits.whenDecided((hasLeader) => (hasLeader ? consensus.read(last) : last.readFailed(reason)));
    },
  });
}

/** Returns the versions for `/version`, which both the client port and the peer port serve. */
export function versionsOf(member: MemberView): Pick<MemberStatus, "versions" | "clusterVersion" | "storageVersion"> {
  return {
    versions: VERSIONS,
    clusterVersion: () => member.state.membership.clusterVersion,
    storageVersion: () => member.state.storageVersion,
  };
}

/** Returns the JSON body of `/version`: etcd's three keys, plus Quorate's own version. */
export function versionBody(status: Pick<MemberStatus, "versions" | "clusterVersion" | "storageVersion">): string {
  return JSON.stringify({
    etcdserver: status.versions.etcd,
    etcdcluster: status.clusterVersion() ?? "not_decided",
    storage: status.storageVersion() ?? "unknown",
    quorate: status.versions.own,
  });
}
