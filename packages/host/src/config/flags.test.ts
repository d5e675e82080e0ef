import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { configOf } from "./config.ts";
import { flagReference, REFERENCE_PATH } from "./flag-reference.ts";
import { FLAGS } from "./flags.ts";
import { flagList } from "./help.ts";
import { parseArguments } from "./read-config.ts";
import type { Settings } from "./settings.ts";

/** Flags that have their effect without a field in the configuration. */
const READ_ELSEWHERE = ["config-file", "print-config", "socket-reuse-address", "version"];

/** Each makes the configuration read flags that it otherwise ignores. */
const SITUATIONS = [
  [],
  ["--discovery-endpoints=http://localhost:2379", "--discovery-token=t"],
  ["--auto-tls", "--listen-client-urls=https://localhost:2379", "--advertise-client-urls=https://localhost:2379"],
  ["--enable-log-rotation", "--log-outputs=/quorate.log"],
  ["--enable-distributed-tracing"],
  ["--max-client-connections=1"],
  ["--address=10.0.0.1"],
];

test("a flag is read by the configuration, or its help says why it has no effect", () => {
  const read = new Set<string>();
  for (const args of SITUATIONS) {
    const settings: Settings = parseArguments(args);
    const get = settings.get.bind(settings);
    settings.get = (name) => {
      read.add(name);
      return get(name);
    };
    configOf(settings, false);
  }
  const unread = FLAGS.filter(({ name, reason }) => reason === null && !read.has(name)).map(({ name }) => name);
  assert.deepEqual(unread.sort(), READ_ELSEWHERE);
});

test("the help lists each flag in the format that scripts match, and etcd's feature gates", () => {
  const help = flagList();
  assert.match(help, /^\s*--unsafe-no-fsync\b/m);
  assert.match(
    help,
    /^ {4}AllAlpha=true\|false \(ALPHA - default=false\)\n {4}AllBeta=true\|false \(BETA - default=false\)$/m,
  );
  assert.match(help, /^ {4}FastLeaseKeepAlive=true\|false \(BETA - default=true\)$/m);
});

test("the help says beside a flag why it has no effect", () => {
  assert.match(flagList(), /--memory-mlock 'false'\n.* No effect here: Node cannot lock memory/);
});

test("docs/reference/flags.md matches the flag table", () => {
  assert.equal(readFileSync(REFERENCE_PATH, "utf8"), flagReference(), "out of date: run npm run docs:flags");
});
