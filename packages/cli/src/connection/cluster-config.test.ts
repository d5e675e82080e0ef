import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { PER_MEMBER_FLAGS } from "@quorate/local-cluster/member-flags";
import { CommandError } from "../command/errors.ts";
import { nextName, withMember, withVacancy } from "../local-cluster/member-slots.ts";
import {
  checkAgainst,
  endpointsOf,
  flagsOf,
  MEMBERS_MAX,
  newClusterConfig,
  newClusterConfigOnPorts,
  readClusterConfig,
  writeClusterConfig,
} from "./cluster-config.ts";

function freshDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "quorate-plan-"));
  t.after(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}

test("without a base port, members use the ports of etcd's examples", () => {
  const { members } = newClusterConfig(3, undefined);
  assert.deepEqual(
    members.map(({ name, clientPort, peerPort }) => [name, clientPort, peerPort]),
    [
      ["m1", 2379, 2380],
      ["m2", 22379, 22380],
      ["m3", 32379, 32380],
    ],
  );
});

test("all ports of the largest cluster are valid and distinct", () => {
  const ports = newClusterConfig(MEMBERS_MAX, undefined).members.flatMap(({ clientPort, peerPort }) => [
    clientPort,
    peerPort,
  ]);
  assert.equal(new Set(ports).size, 2 * MEMBERS_MAX);
  assert.ok(ports.every((port) => port > 0 && port < 65536));
});

test("with a base port, members get consecutive port pairs", () => {
  assert.equal(endpointsOf(newClusterConfig(3, 4000)), "127.0.0.1:4000,127.0.0.1:4002,127.0.0.1:4004");
  const [first, second] = newClusterConfigOnPorts([9, 8, 7, 6]).members;
  assert.deepEqual([first!.clientPort, first!.peerPort, second!.clientPort, second!.peerPort], [9, 8, 7, 6]);
});

test("a configuration is read back as it was written", (t) => {
  const directory = freshDirectory(t);
  assert.equal(readClusterConfig(directory), null);
  const config = { ...newClusterConfig(5, 4000), hasFormed: true };
  writeClusterConfig(directory, config);
  assert.deepEqual(readClusterConfig(directory), config);
});

test("a non-empty directory without cluster.json is rejected", (t) => {
  const directory = freshDirectory(t);
  writeFileSync(join(directory, "thesis.txt"), "");
  assert.throws(() => readClusterConfig(directory), CommandError);
});

test("a corrupt cluster.json is rejected with the reason", (t) => {
  const directory = freshDirectory(t);
  writeClusterConfig(directory, newClusterConfig(1, 4000));
  for (const [content, problem] of [
    ["{", /JSON/],
    ["null", /format is undefined, not 1/],
    ['{"format":1}', /token is missing/],
    ['{"format":1,"token":"t","hasFormed":true,"members":[]}', /not a list of 1 to 7/],
    ['{"format":1,"token":"t","hasFormed":true,"members":[{"name":"../x"}]}', /no name/],
    ['{"format":1,"token":"t","hasFormed":true,"members":[{"name":"m","clientPort":70000,"peerPort":1}]}', /no ports/],
  ] as const) {
    writeFileSync(join(directory, "cluster.json"), content);
    assert.throws(() => readClusterConfig(directory), problem);
  }
});

test("a member count or ports that differ from the existing cluster's are rejected", () => {
  const config = newClusterConfig(3, 4000);
  const check = (memberCount?: number, basePort?: number) => checkAgainst(config, "/x", { memberCount, basePort });
  check();
  check(3, 4000);
  check(3, 0);
  assert.throws(() => check(5), /has 3 members, not 5/);
  assert.throws(() => check(3, 5000), /ports from 4000 on, not from 5000/);
});

test("a cluster starts if a quorum has its data, or if it has never formed", (t) => {
  const directory = freshDirectory(t);
  const config = newClusterConfig(2, 4000);
  mkdirSync(join(directory, "m1/member"), { recursive: true });
  const asked = { memberCount: undefined, basePort: undefined };
  checkAgainst(config, directory, asked);
  assert.throws(
    () => checkAgainst({ ...config, hasFormed: true }, directory, asked),
    /the data of m2 is gone.* cluster rescue /,
  );
  checkAgainst(withMember({ ...config, hasFormed: true }, config.members[1]!, true), directory, asked);
});

test("a cluster without a quorum starts to finish an interrupted swap, for which a rescue waits", (t) => {
  const directory = freshDirectory(t);
  const config = { ...newClusterConfig(3, 4000), hasFormed: true };
  const check = () => checkAgainst(config, directory, { memberCount: undefined, basePort: undefined });
  mkdirSync(join(directory, "m1/member"), { recursive: true });
  assert.throws(check, / cluster rescue /);
  mkdirSync(join(directory, "m1/member/swap"));
  assert.match(check()!, /Starting m1 anyway, so that it finishes replacing its files.* cluster rescue /);
});

test("a removed member's name and ports are kept as a vacancy, outside the file's member list", (t) => {
  const directory = freshDirectory(t);
  const config = newClusterConfig(3, 4000);
  writeClusterConfig(directory, withVacancy(config, config.members[0]!));
  const read = readClusterConfig(directory)!;
  assert.deepEqual([read.members, read.vacancies], [config.members.slice(1), config.members.slice(0, 1)]);
  assert.equal(nextName(read), "m1");
  checkAgainst(read, directory, { memberCount: 2, basePort: 4000 });
  assert.deepEqual(withMember(read, config.members[0]!, false), { ...config, vacancies: [] });
});

test("a member gets exactly the flags that the user may not set", () => {
  const config = newClusterConfig(2, 4000);
  const flags = flagsOf(config, config.members[1]!, "/data");
  assert.deepEqual(flags.map((flag) => /^--([^=]+)=/.exec(flag)![1]).sort(), [...PER_MEMBER_FLAGS].sort());
  assert.ok(flags.includes("--initial-cluster=m1=http://127.0.0.1:4001,m2=http://127.0.0.1:4003"));
  assert.ok(flags.includes("--initial-cluster-state=new"));
  assert.ok(flags.includes("--data-dir=/data/m2"));
  assert.ok(
    flagsOf({ ...config, hasFormed: true }, config.members[0]!, "/data").includes("--initial-cluster-state=existing"),
  );
});
