import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogRotation } from "../config/logging.ts";
import { oldLogPath, sortOldLogs } from "./rotating-file.ts";

const NOW = Date.UTC(2026, 11, 23, 13, 57, 4, 466);
const KEEP_ALL: LogRotation = {
  maxBytes: 1024,
  maxAgeDays: 0,
  maxBackups: 0,
  isLocalTime: false,
  isCompressed: false,
};

test("a rotated file is named as lumberjack names it", () => {
  assert.equal(oldLogPath("/var/log/etcd.log", NOW, false), "/var/log/etcd-2026-12-23T13-57-04.466.log");
  assert.equal(oldLogPath("logs/etcd", NOW, false), "logs/etcd-2026-12-23T13-57-04.466");
});

test("the newest old files are kept, as many as asked, and both forms of a file count as one", () => {
  const names = [
    "etcd-2026-12-20T00-00-00.000.log",
    "etcd-2026-12-22T00-00-00.000.log",
    "etcd-2026-12-21T00-00-00.000.log.gz",
    "etcd-2026-12-21T00-00-00.000.log",
  ];
  const { remove, compress } = sortOldLogs(
    "/x/etcd.log",
    names,
    { ...KEEP_ALL, maxBackups: 2, isCompressed: true },
    NOW,
  );
  assert.deepEqual(remove, ["etcd-2026-12-20T00-00-00.000.log"]);
  assert.deepEqual(compress, ["etcd-2026-12-22T00-00-00.000.log", "etcd-2026-12-21T00-00-00.000.log"]);
});

test("old files are deleted after so many days, in UTC or in local time", () => {
  for (const isLocalTime of [false, true]) {
    const older = oldLogPath("etcd.log", NOW - 49 * 3600_000, isLocalTime);
    const younger = oldLogPath("etcd.log", NOW - 47 * 3600_000, isLocalTime);
    const rotation = { ...KEEP_ALL, maxAgeDays: 2, isLocalTime };
    assert.deepEqual(sortOldLogs("etcd.log", [older, younger], rotation, NOW).remove, [older]);
  }
});

test("files that only look alike are left alone", () => {
  const names = [
    "etcd.log",
    "etcd-old.log",
    "etcd-2026-12-20.log",
    "other-2026-12-20T00-00-00.000.log",
    "etcd-.log.gz",
  ];
  const all = sortOldLogs("etcd.log", names, { ...KEEP_ALL, maxAgeDays: 1, isCompressed: true }, NOW);
  assert.deepEqual(all, { remove: [], compress: [] });
});
