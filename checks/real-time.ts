/**
 * Finds real sleeps, timers and stopwatches in the tests beside the code. A shared machine freezes for seconds at times,
 * and such a test then fails, or passes without having checked anything.
 */
import { type Finding, findingAt, type Repository } from "./repository.ts";

const UNIT_TEST_OR_FIXTURE = /^(?!tests\/|site\/).*(\.test\.ts$|\/testing\/)/;
/** `setTimeout` in quotes is not matched, because that names the API for node:test's mock timers. */
const REAL_TIME =
  /(?<!["\w])(?:set(?:Timeout|Interval)|performance\.now|hrtime|Atomics\.wait|AbortSignal\.timeout|(?:Machine|real)Timers)\b/g;

/** The files that may use real time, each with the reason why a pause cannot fail it. */
export const EXCEPTIONS: Readonly<Record<string, string>> = {
  "checks/globals.test.ts": "names timers in the source text that it lints",
  "checks/real-time.test.ts": "names timers in the source text that it checks",
  "examples/dns/coredns.long.test.ts": "resends a UDP query until another program responds",
  "examples/load-balancer/balancer.long.test.ts":
    "outwaits another process, which shows no sign of having done nothing",
  "packages/client/src/machine/real-timers.test.ts": "tests the real timers, and asserts no duration",
  "packages/console/src/member/api-client.test.ts": "mocks setTimeout",
  "packages/platform/src/testing/manual-time.ts": "polls, and counts its polls instead of the time",
  "packages/platform/src/testing/property.ts": "limits the duration of `npm run fuzz`",
  "packages/host/src/system/clock.test.ts": "tests the real timers, and asserts only their order",
  "packages/host/src/system/garbage-collection.test.ts": "keeps the event loop alive",
  "packages/host/src/system/process-hardening.test.ts":
    "outwaits a thread of Node, which shows no sign of having done nothing",
  "packages/host/src/system/wal-crash.long.test.ts": "kills at a random moment, and any moment will do",
  "packages/host/src/testing/s3-dialects.ts": "makes a mock's write take a while, and any duration will do",
};

export function* realTime(
  repository: Repository,
  exceptions: Readonly<Record<string, string>> = EXCEPTIONS,
): Generator<Finding> {
  const unused = new Set(Object.keys(exceptions));
  for (const path of repository.endingIn(".ts")) {
    if (!UNIT_TEST_OR_FIXTURE.test(path)) continue;
    const { code } = repository.source(path);
    for (const { index, 0: name } of code.matchAll(REAL_TIME)) {
      unused.delete(path);
      if (Object.hasOwn(exceptions, path)) break;
      const advice = `${name} is real time: use ManualPlatform, or ManualTime and until of @quorate/platform/testing`;
      yield findingAt(path, code, index, advice);
    }
  }
  for (const path of unused) yield { path: "checks/real-time.ts", line: 1, advice: `${path} needs no exception` };
}
