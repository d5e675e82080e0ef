/** Checks the data that a release's commands return from a destination of write-destination.ts, with no member running. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { freePorts, type Ports } from "../harness/processes.ts";
import { type Installation, linesOf } from "./installation.ts";
import { identityFlags, type Moment, type Recording } from "./write-destination.ts";

/** Runs a subtest for each command on the installation's directory `backups`. */
export async function readDestination(t: TestContext, quorate: Installation, recording: Recording): Promise<void> {
  const { filled, deleted, restarted, restored } = recording.moments;
  const identity = identityFlags(quorate, recording.identity);
  // A member at the default endpoint would be somebody else's.
  const noMember = `--endpoints=127.0.0.1:${(await freePorts()).client}`;
  const names = readdirSync(join(quorate.directory, "backups"))
    .filter((name) => name.startsWith("quorate-"))
    .sort();
  const fromAll = "--from=backups";
  const fromFirstCluster = `--from=backups/${names[0]}`;

  async function assertServes(folder: string, ports: Ports, { contents }: Moment): Promise<void> {
    const member = await quorate.start(folder, { ports });
    assert.deepEqual(await quorate.contentsOf(member), contents);
    await member.dispose();
  }

  /** Returns these fields of each line that the command prints. */
  async function rowsOf(words: readonly string[], fields: readonly string[]): Promise<unknown[][]> {
    const output = await quorate.run(...words, "-w=json", noMember, ...identity);
    return linesOf(output).map((line) => fields.map((field) => JSON.parse(line)[field]));
  }

  await t.test("backup list has the full backups, the newest last", async () => {
    const output = await quorate.run("backup", "list", "backups", "-w=json", noMember);
    const backups: { name: string; revision: number }[] = JSON.parse(output).backups;
    assert.deepEqual(
      backups.map(({ name }) => name),
      names,
    );
    assert.deepEqual(
      backups.map(({ revision }) => revision),
      [1, deleted.revision, restored.revision - 2],
    );
  });

  const targets = [
    { title: "a time in the first chain", flags: [`--to=${filled.time}`, fromAll], moment: filled },
    {
      title: "a revision that a restore undid",
      flags: [`--to=${restarted.revision}`, fromFirstCluster],
      moment: restarted,
    },
    { title: "the latest state", flags: ["--to=latest", fromAll], moment: restored },
  ];
  for (const { title, flags, moment } of targets) {
    await t.test(`backup export writes ${title}`, async () => {
      const folder = `exported-${moment.revision}`;
      await quorate.run("backup", "export", `${folder}.db`, ...flags, noMember, ...identity);

      const ports = await freePorts();
      const peerUrl = `http://127.0.0.1:${ports.peer}`;
      const cluster = [`--initial-cluster=default=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`];
      await quorate.run("utl", "snapshot", "restore", `${folder}.db`, `--data-dir=${folder}/data`, ...cluster);
      await assertServes(folder, ports, moment);
    });

    await t.test(`cluster restore brings back ${title}`, async () => {
      const folder = `restored-${moment.revision}`;
      const ports = await freePorts();
      // This command takes a backup as its argument, and only a destination as --from.
      const source = flags.map((flag) => (flag === fromFirstCluster ? `backups/${names[0]}` : flag));
      const machine = [`--data-dir=${folder}/data`, `--peer-url=http://127.0.0.1:${ports.peer}`];
      await quorate.run("cluster", "restore", ...source, ...machine, "--yes", ...identity);
      await assertServes(folder, ports, moment);
    });
  }

  await t.test("history has the compacted versions of both chains before the restore", async () => {
    const fields = ["revision", "change", "value"];
    assert.deepEqual(await rowsOf(["history", "app/config", fromFirstCluster], fields), [
      [9, "changed", "v3"],
      [7, "changed", "v2"],
      [2, "created", "v1"],
    ]);
    assert.deepEqual(await rowsOf(["history", "app/jobs/1", fromFirstCluster], fields), [
      [6, "deleted", undefined],
      [3, "created", "first job"],
    ]);
  });

  await t.test("history of the restored cluster has no version that the restore undid", async () => {
    const values = (await rowsOf(["history", "app/config", fromAll], ["value"])).flat();
    assert.deepEqual(values.slice(0, 2), ["v4", "v2"]);
    assert.ok(!values.includes("v3"));
  });

  await t.test("diff has the changes before and after the restore", async () => {
    const diff = (since: number, from: string): Promise<unknown[][]> =>
      rowsOf(["diff", "app/", `--since=${since}`, "--values", from], ["key", "request", "before", "after"]);
    assert.deepEqual(await diff(filled.revision + 1, fromFirstCluster), [
      ["app/config", "put", "v1", "v3"],
      ["app/jobs/1", "delete", "first job", undefined],
      ["app/jobs/2", "delete", "second job", undefined],
      ["app/mistake", "put", undefined, "undone"],
      ["app/session", "lease-revoke", "online", undefined],
    ]);
    assert.deepEqual(await diff(restored.revision - 1, fromAll), [
      ["app/config", "put", "v2", "v4"],
      ["app/jobs/3", "put", undefined, "third job"],
    ]);
  });
}
