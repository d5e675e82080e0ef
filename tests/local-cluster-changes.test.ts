/** The cluster of `quorate cluster up` gains and loses members, is rescued and restored: real processes, as a user runs them. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { newClusterConfigOnPorts, writeClusterConfig } from "../packages/cli/src/connection/cluster-config.ts";
import { ClusterUpProcess, freshDirectory } from "./harness/cluster-up.ts";
import { type CommandResult, MAIN, NODE, RunningCommand, runQuorate } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

/** Disables the strict reconfiguration check, which would add seconds before each change. */
const QUICK = ["--", "--strict-reconfig-check=false", "--election-timeout=500"];

/** A cluster in the default directory below `cwd`, so that commands find it without flags. */
function place(t: TestContext) {
  const cwd = dirname(freshDirectory(t));
  const directory = join(cwd, "quorate-cluster.etcd");
  const file = join(directory, "cluster.json");
  const members = (): { name: string; clientPort: number }[] => JSON.parse(readFileSync(file, "utf8")).members;
  const ends = async (code: number, ...args: string[]): Promise<string> => {
    const end = await runQuorate(args, { cwd });
    assert.equal(end.code, code, `${args.join(" ")}\n${end.stdout}${end.stderr}`);
    return end.stdout + end.stderr;
  };
  const endpoint = (name: string): string => `127.0.0.1:${members().find((each) => each.name === name)!.clientPort}`;
  return {
    cwd,
    directory,
    file,
    endpoint,
    names: () => members().map(({ name }) => name),
    lose: (...names: string[]) => {
      for (const name of names) rmSync(join(directory, name), { recursive: true });
    },
    up: async (...flags: string[]): Promise<ClusterUpProcess> => {
      const up = new ClusterUpProcess(directory, ["--base-port=0", ...flags, ...(flags.includes("--") ? [] : QUICK)]);
      await up.untilReady();
      return up;
    },
    does: (...args: string[]) => ends(0, "cluster", ...args),
    refuses: (code: number, ...args: string[]) => ends(code, "cluster", ...args),
    ctl: (name: string, ...args: string[]) => ends(0, "ctl", `--endpoints=${endpoint(name)}`, ...args),
  };
}

for (const [server, flags] of [
  ["quorate", []],
  ["etcd", [`--server=${pathOf("etcd")}`]],
] as const) {
  test(`members of ${server} are added, removed and replaced, and the cluster comes back as it was left`, {
    skip: server === "etcd" && without("etcd"),
  }, async (t) => {
    const { directory, file, names, lose, up, does, refuses, ctl } = place(t);
    const first = await up("--members=2", "--restart", ...flags);
    await ctl("m1", "put", "k", "v");
    const before = readFileSync(file, "utf8");
    assert.match(
      await does("add", "--dry-run"),
      /its vote: after this step 3 of 3 voters answer, and 2 are needed\nm3 gets port/,
    );
    assert.equal(readFileSync(file, "utf8"), before);
    assert.match(await does("add", "--yes"), /Done: 3 of 3 voters answer/);
    assert.match(await does("add", "fourth", "--yes"), /Done: 4 of 4 voters answer, and 3 are needed/);
    const kept = /The old data of m1 is kept in \.\/quorate-cluster\.etcd\/(aside\/\S+),/.exec(
      await does("remove", "m1", "--yes"),
    );
    assert.ok(existsSync(join(directory, kept![1]!, "member/wal")));
    assert.match(await does("remove", "m1"), /Nothing is left to do/);
    assert.deepEqual(names(), ["fourth", "m2", "m3"]);
    assert.equal((await first.stop("SIGTERM")).code, 0, first.output);
    assert.doesNotMatch(first.output, /EXITED/);

    lose("m2");
    const second = await up(...flags);
    assert.match(
      second.output,
      /m2 +\| cannot start: its data is gone\. .* cluster replace m2 (.|\n)*2 of 3 members ready/,
    );
    assert.match(await refuses(1, "start", "m2"), /its data is gone/);
    assert.match(
      await refuses(1, "remove", "m3", "--yes"),
      /remove m3: after this step 1 of 2 voters answers, and 2 are needed: refused/,
    );
    assert.match(await does("replace", "m2", "--yes"), /Done: 3 of 3 voters answer/);
    assert.equal(await ctl("m2", "get", "k"), "k\nv\n");
  });
}

test("an interrupted change is completed by repeating the command, even after the cluster was killed", async (t) => {
  const { cwd, directory, file, names, up, does, ctl } = place(t);
  const first = await up("--members=1");
  const adding = new RunningCommand(NODE, [MAIN, "cluster", "add", "--yes"], { cwd });
  await first.prints(/m2 +\| joins the cluster/);
  await adding.stop("SIGKILL");
  await first.prints(/m2 +\| is ready on/);
  await first.kill();
  const second = await up();
  assert.match(second.output, /m2 +\| has no vote yet; .* cluster add m2/);
  assert.match(await does("add", "--yes"), /1\. give m2 its vote(.|\n)*Done: 2 of 2/);

  // The cluster removes a member that cannot learn of it, and `cluster up` is not notified.
  assert.match(await does("resize", "m1,m2", "m3", "--yes"), /Done: 3 of 3/);
  await does("stop", "m3");
  const id = /^(\w+), started, m3,/m.exec(await ctl("m1", "member", "list"))![1]!;
  await ctl("m1", "member", "remove", id);
  await second.kill();
  assert.deepEqual(names(), ["m1", "m2", "m3"]);
  writeFileSync(file, `\uFEFF${readFileSync(file, "utf8").replaceAll("\n", "\r\n")}`);
  assert.match((await up()).output, /m3 +\| was removed from the cluster; its data is kept in /);
  assert.deepEqual(names(), ["m1", "m2"]);
  assert.equal(readdirSync(join(directory, "aside")).length, 1);
});

test("a new member that cannot start is removed again, and unknown names change nothing", async (t) => {
  const { names, up, does, refuses } = place(t);
  // The second member finds this port taken by the first.
  await up("--members=1", ...QUICK, `--listen-metrics-urls=http://127.0.0.1:${await freePort()}`);
  assert.match(await refuses(1, "add", "--yes"), /m2 has exited: .*; the learner at \S+ was removed again/);
  assert.match(await refuses(2, "add"), /no terminal to ask at/);
  assert.match(await refuses(2, "add", "../x", "--yes"), /no name for one/);
  assert.match(await refuses(2, "add", "aside", "--yes"), /is taken/);
  assert.match(await refuses(2, "resize", "m1", "10.0.0.2", "--yes"), /"cluster add" and "cluster remove" take names/);
  assert.match(await refuses(2, "remove", "m7"), /no member "m7"; its members are m1$/m);
  assert.match(await refuses(1, "remove", "m1", "--yes"), /no voter is left: refused/);
  assert.deepEqual(names(), ["m1"]);
  assert.match(await does("status"), /Everything is well: m1 leads alone/);
});

test("a cluster is rescued only if most of its data is gone, whether it runs or not", async (t) => {
  const { lose, up, does, refuses, ctl } = place(t);
  const first = await up();
  await ctl("m1", "put", "k", "v");
  assert.match(await does("rescue"), /nothing to rescue/);
  await does("stop", "m1");
  assert.match(
    await does("stop", "m2", "--dry-run"),
    /^stop m2: after this step 1 of 3 voters answers, and 2 are needed: nothing can be written\n$/,
  );
  assert.match(await refuses(2, "stop", "m2"), /no terminal to ask at: --yes/);
  await does("stop", "m2", "--yes");
  assert.match(await refuses(2, "status"), /Start those that have exited.*\n {2}.* cluster start\n/);
  assert.match(await refuses(1, "rescue", "--yes"), /the data of m1, m2, m3 is intact, .* cluster start$/m);
  lose("m1", "m2");
  assert.match(await refuses(2, "status"), /rescue the cluster .*\n {2}.* cluster rescue\n/);
  assert.match(await does("rescue", "--yes"), /Done: 3 of 3 voters answer/);
  assert.equal(await ctl("m1", "get", "k"), "k\nv\n");
  await ctl("m2", "get", "k");
  await first.dispose();

  assert.match(await refuses(1, "rescue", "--yes"), /is intact, .* cluster up$/m);
  lose("m1", "m3");
  assert.match(await refuses(1, "up"), /the data of m1 and m3 is gone .* cluster rescue$/m);
  assert.match(await does("rescue", "--yes"), /The data is ready\. Start it: .* cluster up$/m);
  await up();
  assert.equal(await ctl("m3", "get", "k"), "k\nv\n");
});

test("a backup is restored to a cluster that is running, partly stopped, stopped, or has lost all its data", async (t) => {
  const { directory, lose, up, does, ctl } = place(t);
  let running = await up();
  await ctl("m1", "put", "k", "saved");
  await ctl("m1", "snapshot", "save", "backup.db");
  for (const state of ["running", "partly stopped", "stopped", "lost"]) {
    await ctl("m2", "put", "k", state);
    const isStopped = state === "stopped" || state === "lost";
    if (state === "partly stopped") await does("stop", "m1");
    if (isStopped) await running.dispose();
    if (state === "lost") lose("m1", "m2", "m3");
    if (state === "stopped") {
      // Without this WAL, only the other members know how far two restores have raised the revision.
      const log = join(directory, "m1/member/wal");
      for (const name of readdirSync(log).filter((each) => each.endsWith(".wal")))
        writeFileSync(join(log, name), "damaged".repeat(1000));
      assert.match(
        await does("restore", "backup.db", "--dry-run"),
        /m1 is left out(.|\n)*has reached revision \d{10,14}\./,
      );
    }
    assert.match(
      await does("restore", "backup.db", "--yes"),
      isStopped ? /The data is ready/ : /Done: 3 of 3 voters answer/,
    );
    if (isStopped) running = await up();
    for (const name of ["m1", "m3"]) assert.equal(await ctl(name, "get", "k"), "k\nsaved\n", state);
  }
});

test("remove does not fall back to another cluster if the local one is stopped or mistyped, and add suggests commands for other clusters", async (t) => {
  const cwd = dirname(freshDirectory(t));
  const environment = { ETCDCTL_ENDPOINTS: `127.0.0.1:${await freePort()}` };
  const failure = async (...args: string[]): Promise<string> => {
    const { code, stderr } = await runQuorate(["cluster", ...args, "--yes"], { cwd, environment });
    assert.equal(code, 1, stderr);
    return stderr;
  };
  assert.match(await failure("add", "10.0.0.4"), /cluster resize ADDRESS.*\n.* cluster invite/);
  assert.match(await failure("remove", "m1", "--data-dir=typo"), /there is no cluster in \S+typo/);
  writeClusterConfig(join(cwd, "quorate-cluster.etcd"), newClusterConfigOnPorts([await freePort(), await freePort()]));
  assert.match(await failure("remove", "m1"), /is not running; start it with/);
  assert.match(await failure("remove", "10.0.0.4"), /ECONNREFUSED/);
});

test("a change of the local cluster warns of the variables that name another, unless a flag chooses the cluster", async (t) => {
  const { cwd, up, endpoint } = place(t);
  await up("--members=2");
  const dryRun = (environment: Record<string, string>, ...args: string[]): Promise<CommandResult> =>
    runQuorate(["cluster", ...args, "--dry-run"], { cwd, environment });
  const warningOf = async (environment: Record<string, string>, ...args: string[]): Promise<string> => {
    const { code, stderr } = await dryRun(environment, ...args);
    assert.equal(code, 0, stderr);
    return stderr;
  };

  // The file does not exist: a command that ignores it must not read it.
  const clientFile = { QUORATE_CLIENT_FILE: "prod.pem" };
  for (const command of [["add"], ["remove", "m2"], ["replace", "m2", "--with=m3"], ["resize", "m1"]]) {
    const warning = await warningOf(clientFile, ...command);
    assert.match(warning, /^Warning: .* local cluster in \.\/quorate-cluster\.etcd, and ignores QUORATE_CLIENT_FILE\./);
    assert.doesNotMatch(warning, /prod\.pem/);
  }

  const otherEndpoint = `127.0.0.1:${await freePort()}`;
  assert.match(await warningOf({ ETCDCTL_ENDPOINTS: otherEndpoint }, "remove", "m2"), /ignores ETCDCTL_ENDPOINTS\./);
  assert.equal(await warningOf({ ETCDCTL_ENDPOINTS: endpoint("m1") }, "remove", "m2"), "");

  assert.equal(await warningOf(clientFile, "remove", "m2", "--data-dir=quorate-cluster.etcd"), "");
  assert.equal(await warningOf(clientFile, "remove", "m2", `--endpoints=${endpoint("m1")}`), "");
  assert.match((await dryRun({}, "remove", "m2", `--endpoints=${otherEndpoint}`)).stderr, /ECONNREFUSED/);
  assert.match((await dryRun(clientFile, "remove", "m2", "--client-file=prod.pem")).stderr, /^quorate .*prod\.pem/);
});

test("remove, replace, resize and status reject a --data-dir whose member belongs to another cluster than the one that responds", async (t) => {
  const { cwd, up, does, refuses } = place(t);
  await up("--members=2");
  mkdirSync(join(cwd, "other/member"), { recursive: true });
  const cached = { clusterId: "abc", memberId: "1", members: [], replaces: [] };
  writeFileSync(join(cwd, "other/member/roster.json"), JSON.stringify(cached));
  assert.match(await refuses(1, "remove", "m2", "--data-dir=other", "--yes"), /belongs to cluster abc, but /);
  for (const command of ["replace", "resize"]) {
    assert.match(await refuses(1, command, "m2", "--data-dir=other", "--yes"), /belongs to cluster abc, but /);
  }
  assert.match(await refuses(2, "status", "--security", "--data-dir=other"), /belongs to cluster abc, but /);
  const warned = await runQuorate(["cluster", "status", "-w", "json"], {
    cwd,
    environment: { ETCD_DATA_DIR: "other" },
  });
  assert.match(warned.stderr, /\$ETCD_DATA_DIR is set, and .* belongs to cluster abc, but /);
  assert.equal(JSON.parse(warned.stdout).members.length, 2);
  assert.match(await refuses(1, "resize", "m2", "--data-dir=typo", "--yes"), /there is no cluster in \S+typo/);
  assert.match(await does("remove", "m2", "--data-dir=quorate-cluster.etcd/m1", "--dry-run"), /remove m2: after/);
});
