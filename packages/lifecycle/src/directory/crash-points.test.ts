import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { basename, join } from "node:path";
import { test } from "node:test";
import { sweep } from "@quorate/platform/testing";
import type { DiskImage } from "@quorate/wal/testing";
import { explore, type Scenario } from "../testing/crash-points.ts";
import { conversion, filesOf, LAYOUTS, swap, whoseIn } from "../testing/directory-scenarios.ts";
import { FENCE_NAME } from "./etcd-conversion.ts";
import { writeMarker } from "./markers.ts";
import { stage, withdraw } from "./staging.ts";

const ELSEWHERE = "--wal-dir on another volume";
const stagedIn = (image: DiskImage): string =>
  ["rescued", "restored"]
    .filter((kind) => image.has(`/data/member.${kind}`))
    .map((kind) => `${kind} ${whoseIn(image, `/data/member.${kind}`)}`)
    .join();

const MARKER: Scenario = {
  name: "the write of a small file",
  files: { "/data/member/damaged": "the first text" },
  run: ({ files }) => void writeMarker("/data", "corrupt", "second", files),
  checkInterrupted: (image) => assert.match(image.get("/data/member/damaged")!, /^(the first text|second)$/),
  checkDone: (image) => assert.equal(image.get("/data/member/damaged"), "second"),
};

const STAGING: Scenario = {
  name: "staging in place of an earlier directory",
  files: { ...filesOf("old", "/data/member.rescued"), ...filesOf("new", "/data/built") },
  run(machine) {
    if (machine.exists("/data/built")) stage("/data/built", "/data", "restored", machine.files);
    else machine.syncDirectory("/data");
  },
  checkInterrupted: (image) => assert.match(stagedIn(image), /^(rescued old|restored new|)$/),
  checkDone: (image) => assert.equal(stagedIn(image), "restored new"),
};

const WITHDRAWAL: Scenario = {
  name: "a withdrawal",
  files: filesOf("new", "/data/member.rescued"),
  run: (machine) => void (withdraw("/data", "rescued", machine.files) || machine.syncDirectory("/data")),
  checkInterrupted: (image) => assert.match(stagedIn(image), /^(rescued new|)$/),
  checkDone: (image) => assert.equal(stagedIn(image), ""),
};

/** The member's last act was to delete a segment, which a power failure may bring back. */
function afterDeletedSegment(scenario: Scenario): Scenario {
  const without = (image: DiskImage): DiskImage => new Map([...image].filter(([path]) => !path.endsWith("/0.wal")));
  return {
    name: `${scenario.name}, after the deletion of a segment`,
    mountPoints: scenario.mountPoints!,
    files: { ...scenario.files, "/log/0.wal": "old" },
    run(machine, isFirst) {
      if (isFirst) machine.remove("/log/0.wal");
      scenario.run(machine, isFirst);
    },
    checkInterrupted: (image) => scenario.checkInterrupted(without(image)),
    checkDone(image) {
      assert.ok(!image.has("/log/0.wal"));
      scenario.checkDone(without(image));
    },
  };
}

/** An operator has moved the WAL to --wal-dir, and left a copy in member/wal. */
function withStaleWal(scenario: Scenario): Scenario {
  const stale = "/data/member/wal/0000000000000000-0000000000000000.wal";
  return {
    ...scenario,
    name: `${scenario.name}, and a stale WAL in member/wal`,
    files: { ...scenario.files, [stale]: "" },
    checkDone(image) {
      scenario.checkDone(image);
      assert.ok(!image.has(stale));
      const kept = [...image.keys()].filter((path) => path.includes("/wal.leftover/")).map((path) => basename(path));
      assert.deepEqual(kept.sort(), [basename(stale), FENCE_NAME]);
    },
  };
}

const SCENARIOS = [
  MARKER,
  STAGING,
  WITHDRAWAL,
  conversion("one volume", "etcd"),
  conversion("a volume at member", "quorate"),
  withStaleWal(conversion(ELSEWHERE, "etcd")),
  ...Object.keys(LAYOUTS).map((layout) => swap(layout, true)),
  ...Object.keys(LAYOUTS).map((layout) => swap(layout, false)),
  afterDeletedSegment(swap(ELSEWHERE, false)),
  conversion("one volume", "quorate"),
  conversion(ELSEWHERE, "quorate"),
  conversion("a volume at member", "etcd"),
  conversion("a volume at member/wal", "etcd"),
  conversion("a volume at member/wal", "quorate"),
];

for (const scenario of SCENARIOS) {
  // A second crash multiplies the work, so the quick sweep adds one only in the usual layout.
  const isUsual = scenario.mountPoints === undefined || scenario.name.endsWith("one volume");
  const depth = sweep<1 | 2>({ quick: isUsual ? 2 : 1, thorough: 2 });
  const again = depth === 2 ? ", and another during the recovery" : "";
  test(`${scenario.name} survives a crash at any disk call${again}`, () => explore(scenario, { depth }));
}

/** Every fsync in this package, and those of the function that writes its small files, as "file:line". */
function fsyncSites(): string[] {
  const source = join(import.meta.dirname, "..");
  const paths = readdirSync(source, { recursive: true, encoding: "utf8" })
    .filter((path) => path.endsWith(".ts") && !/\.test\.ts$|testing\//.test(path))
    .concat("../../platform/src/small-files.ts");
  return paths.flatMap((path) =>
    readFileSync(join(source, path), "utf8")
      .split("\n")
      .flatMap((line, at) => (/\.sync(Directory)?\(/.test(line) ? `${basename(path)}:${at + 1}` : [])),
  );
}

test("without any one fsync, some crash does harm", () => {
  let needless = fsyncSites();
  assert.ok(needless.length > 0);
  const sitesOf = new Map(SCENARIOS.map((scenario) => [scenario, new Set<string>()]));
  // Most violations show early, so the cheap depth comes first. It also tells which scenarios reach which fsync.
  for (const depth of [0, 2] as const) {
    for (const [scenario, sites] of sitesOf) {
      if (depth === 0) explore(scenario, { depth, onFsync: (site) => Boolean(sites.add(site)) });
      needless = needless.filter((dropped) => {
        try {
          if (sites.has(dropped)) explore(scenario, { depth, onFsync: (site) => site !== dropped });
          return true;
        } catch {
          return false;
        }
      });
    }
  }
  assert.deepEqual(needless, []);
});
