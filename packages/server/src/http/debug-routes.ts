/**
 * Answers requests below /debug/ on the client port, as etcd does: the process's variables always, profiles with
 * --enable-pprof. For profiles that only a Go process has the answer is a sentence, which `go tool pprof` shows.
 */

import type { MemberView, Platform } from "@quorate/member";
import { idText } from "@quorate/membership";
import type { ProgressState, Role, Status } from "@quorate/raft";
import type { Config } from "../config/config.ts";
import { redactedArguments } from "../config/secret-redaction.ts";
import { Profiles } from "../profiling/profiles.ts";
import { descriptorLimit, memoryUse } from "../system/process-stats.ts";
import type { HttpResponse } from "./responses.ts";

export interface DebugSources {
  /** How the process was started. */
  readonly cmdline: readonly string[];
  /** The process's variables by name; values are any JSON. */
  variables(): Readonly<Record<string, unknown>>;
  /** null if profiles are turned off. */
  readonly profiles: ProfileSource | null;
}

type ProfileSource = Pick<Profiles, "cpu" | "heap">;

const SECONDS_DEFAULT = 30;
/** The longest profile. Each second of it slows all requests a little and takes memory. */
const SECONDS_MAX = 300;

const INDEX = `/debug/pprof/

profile?seconds=30   where the main thread spends its time
heap                 what JavaScript holds in memory
cmdline              how the process was started

go tool pprof http://HOST:PORT/debug/pprof/profile?seconds=30
`;

/** The profiles of a Go process that there are none of here, and why. */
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

  /** Answers a request for a path that {@link knows} accepts: once, at once or when a profile is done. */
  handle(path: string, query: URLSearchParams, respond: (response: HttpResponse) => void): void {
    const { profiles } = this.#sources;
    if (path === "/debug/vars") {
      respond({ status: 200, headers: { "content-type": "application/json; charset=utf-8" }, body: this.#variables() });
    } else if (profiles !== null) {
      this.#profile(profiles, path.slice(PPROF.length), query, respond);
    }
  }

  /** A JSON object with a line for each variable, as Go's expvar writes it. */
  #variables(): string {
    const { cmdline } = this.#sources;
    const lines = Object.entries({ cmdline, ...this.#sources.variables() }).map(
      ([name, value]) => `${JSON.stringify(name)}: ${JSON.stringify(value)}`,
    );
    return `{\n${lines.join(",\n")}\n}\n`;
  }

  #profile(
    profiles: ProfileSource,
    name: string,
    query: URLSearchParams,
    respond: (response: HttpResponse) => void,
  ): void {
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

/** An answer in plain text. With x-go-pprof, pprof shows the text of an error to its user. */
function plainText(status: number, body: string): HttpResponse {
  return {
    status,
    headers: {
      "content-type": "text/plain; charset=utf-8",
      "x-content-type-options": "nosniff",
      ...(status === 200 ? {} : { "x-go-pprof": "1" }),
    },
    body,
  };
}

const ROLES: Readonly<Record<Role, string>> = ["StateFollower", "StateCandidate", "StateLeader", "StatePreCandidate"];
const PROGRESS: Readonly<Record<ProgressState, string>> = ["StateProbe", "StateReplicate", "StateSnapshot"];

/**
 * What GET /debug/… shows of a member: those of etcd's variables that exist here, under etcd's names, and profiles.
 */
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

/** The fields of Go's runtime.MemStats that V8 has figures for, in bytes. */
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
