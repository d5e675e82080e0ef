/**
 * Serves /debug/ on the client port, as etcd does: /debug/vars always, and profiles with --enable-pprof. A request for
 * a Go-only profile returns an explanation, which `go tool pprof` displays.
 */

import type { Config } from "@quorate/host/config/config";
import { redactedArguments } from "@quorate/host/config/secret-redaction";
import { type HttpResponse, PLAIN_TEXT, type Respond } from "@quorate/host/http/responses";
import { descriptorLimit, memoryUse } from "@quorate/host/system/process-stats";
import type { MemberView, Platform } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { ProgressState, Role, Status } from "@quorate/raft";
import { Profiles } from "../profiling/profiles.ts";

export interface DebugSources {
  /** The process's command line. */
  readonly cmdline: readonly string[];
  /** Returns the expvar variables by name. The values can be any JSON. */
  variables(): Readonly<Record<string, unknown>>;
  /** The profiler, or null if profiling is disabled. */
  readonly profiles: ProfileSource | null;
}

type ProfileSource = Pick<Profiles, "cpu" | "heap">;

const SECONDS_DEFAULT = 30;
/** The maximum duration of a CPU profile. Profiling slows all requests slightly, and its memory use grows with time. */
const SECONDS_MAX = 300;

const INDEX = `/debug/pprof/

profile?seconds=30   where the main thread spends its time
heap                 what JavaScript holds in memory
cmdline              how the process was started

go tool pprof http://HOST:PORT/debug/pprof/profile?seconds=30
`;

/** The Go profiles that do not exist in Quorate, each with an explanation. */
const GO_ONLY_PROFILES: Readonly<Record<string, string>> = {
  allocs: "what is garbage by now is not remembered; see heap",
  block: "nothing blocks here: one thread serves all; see profile",
  goroutine: "there are no goroutines here; see profile",
  mutex: "there are no locks between threads here; see profile",
  symbol: "profiles name their functions themselves",
  threadcreate: "threads are not traced here; see profile",
  trace: "Go's execution trace does not exist here; see profile",
};

const PPROF = "/debug/pprof/";

export class DebugRoutes {
  readonly #sources: DebugSources;

  constructor(sources: DebugSources) {
    this.#sources = sources;
  }

  knows(path: string): boolean {
    return path === "/debug/vars" || (this.#sources.profiles !== null && path.startsWith(PPROF));
  }

  /**
   * Handles a request for a path that {@link knows} accepts. Calls `respond` once, either immediately or when the
   * profile is done.
   */
  handle(path: string, query: URLSearchParams, respond: Respond): void {
    const { profiles } = this.#sources;
    if (path === "/debug/vars") {
      respond({ status: 200, headers: { "content-type": "application/json; charset=utf-8" }, body: this.#variables() });
    } else if (profiles !== null) {
      this.#profile(profiles, path.slice(PPROF.length), query, respond);
    }
  }

  /** Returns a JSON object with one line per variable, like Go's expvar. */
  #variables(): string {
    const { cmdline } = this.#sources;
    const lines = Object.entries({ cmdline, ...this.#sources.variables() }).map(
      ([name, value]) => `${JSON.stringify(name)}: ${JSON.stringify(value)}`,
    );
    return `{\n${lines.join(",\n")}\n}\n`;
  }

  #profile(profiles: ProfileSource, name: string, query: URLSearchParams, respond: Respond): void {
    const attach = (body: Uint8Array): void =>
      respond({
        status: 200,
        headers: {
          "content-type": "application/octet-stream",
          "content-disposition": `attachment; filename="${name}"`,
          "x-content-type-options": "nosniff",
        },
        body,
      });
    switch (name) {
      case "":
        return respond(plainText(200, INDEX));
      case "cmdline":
        return respond(plainText(200, this.#sources.cmdline.join("\0")));
      case "heap":
        return profiles.heap(attach);
      case "profile": {
        const given = Number.parseInt(query.get("seconds") ?? "", 10);
        const seconds = given > 0 ? given : SECONDS_DEFAULT;
        if (seconds > SECONDS_MAX) return respond(plainText(400, `at most ${SECONDS_MAX} seconds, not ${seconds}\n`));
        if (profiles.cpu(seconds, attach)) return;
        return respond(plainText(500, "Could not enable CPU profiling: cpu profiling already in use\n"));
      }
      default: {
        const reason = Object.hasOwn(GO_ONLY_PROFILES, name) ? GO_ONLY_PROFILES[name] : "Unknown profile";
        return respond(plainText(404, `${reason}\n`));
      }
    }
  }
}

/** Returns a plain-text response. The x-go-pprof header makes pprof display an error's text. */
function plainText(status: number, body: string): HttpResponse {
  return { status, headers: status === 200 ? PLAIN_TEXT : { ...PLAIN_TEXT, "x-go-pprof": "1" }, body };
}

const ROLES: Readonly<Record<Role, string>> = ["StateFollower", "StateCandidate", "StateLeader", "StatePreCandidate"];
const PROGRESS: Readonly<Record<ProgressState, string>> = ["StateProbe", "StateReplicate", "StateSnapshot"];

/** Creates the /debug/ routes of a member: profiles, and those of etcd's expvar variables that exist in Quorate. */
export function debugRoutesOf(
  member: Pick<MemberView, "consensus">,
  config: Pick<Config, "servesProfiles">,
  { timers, clock, log }: Pick<Platform, "timers" | "clock" | "log">,
): DebugRoutes {
  if (config.servesProfiles) log.info("pprof is enabled", { path: "/debug/pprof" });
  return new DebugRoutes({
    cmdline: ["quorate", ...redactedArguments(process.argv.slice(2))],
    variables: () => ({
      file_descriptor_limit: descriptorLimit(),
      memstats: memory(),
      "raft.status": raft(member.consensus.raftStatus),
    }),
    profiles: config.servesProfiles ? new Profiles(timers, clock) : null,
  });
}

/** Returns the fields of Go's runtime.MemStats that V8 can report, in bytes. */
function memory(): Readonly<Record<string, number>> {
  const { alloc, sys, heapSys, heapIdle, heapInuse } = memoryUse();
  return { Alloc: alloc, Sys: sys, HeapAlloc: alloc, HeapSys: heapSys, HeapIdle: heapIdle, HeapInuse: heapInuse };
}

function raft(status: Status): Readonly<Record<string, unknown>> {
  return {
    id: idText(status.id),
    term: status.term,
    vote: idText(status.vote),
    commit: status.commit,
    lead: idText(status.lead),
    raftState: ROLES[status.role],
    applied: status.applied,
    progress: Object.fromEntries(
      status.progress.map(({ id, match, next, state }) => [idText(id), { match, next, state: PROGRESS[state] }]),
    ),
    leadtransferee: idText(status.leadTransferee),
  };
}
