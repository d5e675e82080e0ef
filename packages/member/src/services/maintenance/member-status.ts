/** What a member says of its own condition: to the HTTP endpoints (health, version, metrics). */

import { AlarmType, ERRORS } from "@quorate/api";
import { VERSIONS } from "@quorate/membership";
import { NO_NODE } from "@quorate/raft";
import type { ReadWaiter } from "../../consensus/read-index-batcher.ts";
import type { MemberView } from "../../member-view.ts";

/** What the endpoints need to know of the member. */
export interface MemberStatus {
  readonly versions: { readonly etcd: string; readonly own: string };
  /** null until the cluster has decided on one. */
  clusterVersion(): string | null;
  storageVersion(): string | null;
  /** Tells `done` whether a leader is known, after an election that may be under way. */
  hasLeader(done: (isKnown: boolean) => void): void;
  /** It is a learner that refuses most calls. */
  isLearner(): boolean;
  /** Types of the alarms raised anywhere in the cluster. */
  alarms(): readonly ("NOSPACE" | "CORRUPT")[];
  /** Reads one key, linearizably or from this member alone. `done` gets null if that worked, else the error. */
  probeRead(isSerializable: boolean, done: (problem: string | null) => void): void;
  metricsText(): string;
  /** Counts a finished health check in the metrics. `name` is the check's, "" for /health as a whole. */
  checked(kind: "health" | "livez" | "readyz", name: string, isOk: boolean): void;
}

export function memberStatusOf(
  member: Pick<MemberView, "consensus" | "isLearner" | "isObserver" | "leaderWaits" | "options" | "state" | "upstream">,
  metrics: { render(): string } & Pick<MemberStatus, "checked">,
): MemberStatus {
  /** Rendered once for all requests of a turn: over HTTP/2 a client may send a thousand. */
  let metricsText: string | null = null;
  // A load balancer should not have to wait to hear that an observer is cut off.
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
    // A local read cannot fail here: the state is in this process.
    probeRead: (isSerializable, done) => {
      if (isSerializable) done(null);
      else if (isPartitioned()) done("this observer follows no member");
      else readAcrossElection(member, done);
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

/** Makes a linearizable read. If a change of leader fails it, it is made once more when the next leader is known. */
function readAcrossElection(
  { consensus, leaderWaits }: Pick<MemberView, "consensus" | "leaderWaits">,
  done: (problem: string | null) => void,
): void {
  const last: ReadWaiter = { readReady: () => done(null), readFailed: (reason) => done(ERRORS[reason].message) };
  consensus.read({
    ...last,
    readFailed: (reason) => {
      if (reason !== "LeaderChanged") return last.readFailed(reason);
      leaderWaits.whenDecided((hasLeader) => (hasLeader ? consensus.read(last) : last.readFailed(reason)));
    },
  });
}

/** The answers to `/version`, which both the client port and the peer port serve. */
export function versionsOf(
  member: Pick<MemberView, "consensus" | "isLearner" | "options" | "state">,
): Pick<MemberStatus, "versions" | "clusterVersion" | "storageVersion"> {
  return {
    versions: VERSIONS,
    clusterVersion: () => member.state.membership.clusterVersion,
    storageVersion: () => member.state.storageVersion,
  };
}

/** The body of /version on the client port and the peer port: etcd's three keys, and our own version. */
export function versionBody(status: Pick<MemberStatus, "versions" | "clusterVersion" | "storageVersion">): string {
  return JSON.stringify({
    etcdserver: status.versions.etcd,
    etcdcluster: status.clusterVersion() ?? "not_decided",
    storage: status.storageVersion() ?? "unknown",
    quorate: status.versions.own,
  });
}
