/**
 * Tests `quorate cluster up` and `quorate cluster status` as real processes, through their output and exit codes.
 * Multi-member tests also run on etcd, which shows that the commands rely only on a member's flags, log output and API.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { createServer } from "node:net";
import { test } from "node:test";
import { freePort, portProblem } from "@quorate/local-cluster/free-ports";
import { VERSIONS } from "@quorate/membership";
import { ClusterUpProcess, freshDirectory, isRunning } from "./harness/cluster-up.ts";
import { MAIN, NODE, runQuorate, until } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";
import { Calls } from "./harness/rpc.ts";
import { untilReported } from "./operations/commands.ts";

test("a cluster stops with its command, and restarts with the same data and ports", async (t) => {
  const directory = freshDirectory(t);
  const first = new ClusterUpProcess(directory, ["--members=1", "--base-port=0"]);
  await first.untilReady();
  assert.match(first.output, /^ {2}(.+) put greeting hello\n {2}\1 cluster status$/m);
  const { endpoints } = first;
  const calls = new Calls(first.firstPort);
  t.after(() => calls.close());
  await calls.put("k", "v");
  assert.equal((await first.stop("SIGINT")).code, 0);
  assert.match(first.output, /SIGINT: stopping all members\nm1 +\| stopped\n/);
  assert.equal(isRunning(first.pids()[0]!), false);

  const second = new ClusterUpProcess(directory, []);
  await second.untilReady();
  assert.equal(second.endpoints, endpoints);
  assert.equal(await calls.get("k"), "v");
  assert.equal((await second.stop("SIGTERM")).code, 0);
});

test("global flags may precede a command, whose arguments keep their bytes", {
  skip: process.platform !== "linux",
}, async (t) => {
  const up = new ClusterUpProcess(freshDirectory(t), ["--members=1", "--base-port=0"]);
  await up.untilReady();

  const quorate = `"${NODE}" "${MAIN}" --endpoints ${up.endpoints} --command-timeout=30s`;
  const script = String.raw`key=$(printf 'k\377') &&
    ${quorate} put "$key" "$(printf '\376')" --ttl 1h && ${quorate} get "$key" --raw`;
  assert.equal(execFileSync("sh", ["-c", script], { encoding: "latin1" }), "OK\n\xfe");
  await up.stop("SIGTERM");
});

test("observers start with the cluster, also on a restart, and exit with its last member", async (t) => {
  const directory = freshDirectory(t);
  const first = new ClusterUpProcess(directory, ["--members=1", "--observers=1", "--base-port=0"]);
  await first.prints(/1 member and 1 observer ready/);
  assert.equal((await first.stop("SIGINT")).code, 0);
  const second = new ClusterUpProcess(directory, []);
  await second.prints(/1 member and 1 observer ready/);
  process.kill(second.pids("m1")[0]!, "SIGKILL");
  assert.equal((await second.end()).code, 1);
  assert.match(second.output, /no member is left.*\no1 +\| stopped/s);
});

test("one Ctrl-C under npm stops the members gracefully, although both the terminal and npm send it", async (t) => {
  const up = new ClusterUpProcess(freshDirectory(t), ["--members=1", "--base-port=0"]);
  await up.untilReady();
  up.child.kill("SIGINT");
  await up.prints(/SIGINT: stopping all members/);
  assert.equal((await up.stop("SIGINT")).code, 0);
  assert.match(up.output, /SIGINT: stopping all members\nm1 +\| stopped\n/);
});

test("no member outlives a command that was killed", async (t) => {
  const up = new ClusterUpProcess(freshDirectory(t), ["--members=1", "--base-port=0"]);
  await up.untilReady();
  const port = up.firstPort;
  await up.stop("SIGKILL");
  // Check the port, because the process ID stays in use until the adoptive parent has reaped the process.
  await until("its port is free", async () => (await portProblem(port)) === null);
});

test("a killed member is reported, and the command exits with the last member", async (t) => {
  const up = new ClusterUpProcess(freshDirectory(t), ["--members=1", "--base-port=0"]);
  await up.untilReady();
  process.kill(up.pids()[0]!, "SIGKILL");
  assert.equal((await up.end()).code, 1);
  assert.match(up.output, /m1 +\| EXITED: signal SIGKILL\. 0 of 1 run, 1 are needed/);
  assert.match(up.output, /no member is left/);
});

test("with --restart a member that was killed comes back", async (t) => {
  const up = new ClusterUpProcess(freshDirectory(t), ["--members=1", "--base-port=0", "--restart"]);
  await up.untilReady();
  process.kill(up.pids()[0]!, "SIGKILL");
  await up.prints(/is started again in 1 s\n(?:.*\n)*.*is ready on/);
  const [before, after] = up.pids();
  assert.notEqual(before, after);
  assert.equal((await up.stop("SIGTERM")).code, 0);
});

test("a command restarts killed members, and the cluster is not started twice", async (t) => {
  const directory = freshDirectory(t);
  const inDirectory = (command: string, ...args: string[]) =>
    runQuorate(["cluster", command, `--data-dir=${directory}`, ...args]);
  const up = new ClusterUpProcess(directory, ["--base-port=0"]);
  await up.untilReady();
  assert.doesNotMatch(up.output, /failed to find remote peer/, "members that start together know each other");
  assert.match((await inDirectory("up")).stderr, /is already running in another terminal\. Ctrl-C there stops it/);
  for (const name of ["m1", "m3"]) process.kill(up.pids(name)[0]!, "SIGKILL");
  await up.prints(/1 of 3 run/);
  await up.prints(/^m1 +\| to bring it back, in another terminal: node .* cluster start m1 --data-dir=/m);
  assert.match((await inDirectory("up")).stderr, /m1 and m3 have exited; .* cluster start --data-dir=/);
  const end = await inDirectory("start");
  assert.equal(end.code, 0, end.stderr);
  assert.match(end.stdout, /^m1 is ready on http:.*, pid \d+\nm3 is ready on .*\n$/);
  assert.equal((await inDirectory("start", "m1")).stdout, `m1 runs already, pid ${up.pids("m1")[1]}\n`);
  const stranger = await inDirectory("start", "m4");
  assert.deepEqual([stranger.code, /no member "m4"; its members are m1, m2, m3/.test(stranger.stderr)], [2, true]);
  assert.equal((await up.stop("SIGTERM")).code, 0);
  assert.match((await inDirectory("start")).stderr, /is not running; start it with node .* cluster up --data-dir=/);
});

test("members can be stopped by name, restarted one at a time, and stopped together", async (t) => {
  const directory = freshDirectory(t);
  const inDirectory = (command: string, ...args: string[]) =>
    runQuorate(["cluster", command, `--data-dir=${directory}`, ...args]);
  const up = new ClusterUpProcess(directory, ["--base-port=0", "--restart", "--", "--heartbeat-interval=200"]);
  await up.untilReady();
  assert.deepEqual(await inDirectory("stop", "m2"), {
    code: 0,
    stdout: "stop m2: after this step 2 of 3 voters answer, and 2 are needed\nm2 has stopped\n",
    stderr: "",
  });

  const own = (command: string): string => `'${NODE}' '${MAIN}' cluster ${command} {name} --data-dir='${directory}'`;
  const roll = (...args: string[]) =>
    runQuorate(["cluster", "roll", `--endpoints=${up.endpoints}`, `--run=${own("stop")} && ${own("start")}`, ...args]);
  // The member that is down is rolled first. It does not come back, so no other member is touched, and --undo starts
  // it.
  const failing = ["--run=true", `--undo=${own("start")}`, "--wait=1s", "--yes", "--no-snapshot"];
  const undone = await roll(...failing);
  assert.match(
    undone.stdout,
    /^ {2}1\. m2: true; meanwhile 2 of 3 voters answer(.|\n)*Rolling back\.\n\nm2: (.|\n)*m2 is back\n$/,
  );
  assert.doesNotMatch(undone.stdout, /\nm[13]: /);
  assert.deepEqual(
    [undone.code, undone.stderr],
    [1, "quorate cluster roll: a member did not come back, so the change was rolled back\n"],
  );
  await untilReported(() => runQuorate(["cluster", "status", `--endpoints=${up.endpoints}`]), /leader/, 0);
  assert.match(
    (await roll("--dry-run")).stdout,
    /first a snapshot: before-roll-\d+T\d+\.db\n {2}1\. m\d: .*\n {2}2\. m\d: .*\n {2}3\. m\d/,
  );
  assert.match((await roll()).stderr, /no terminal to ask at: --yes/);
  const before = ["m1", "m2", "m3"].map((name) => up.pids(name).length);
  const rolled = await roll("--yes", "--no-snapshot");
  assert.equal(rolled.code, 0, rolled.stdout + rolled.stderr);
  assert.deepEqual(
    ["m1", "m2", "m3"].map((name) => up.pids(name).length),
    before.map((count) => count + 1),
  );
  // A member that has only stopped responding is not taken for restarted.
  const pids = ["m1", "m2", "m3"].map((name) => up.pids(name).at(-1)!);
  const pause = `${pids.map((pid, i) => `m${i + 1}=${pid}; `).join("")}eval kill -STOP '$'{name}`;
  const paused = await roll(`--run=${pause}`, "--wait=1s", "--yes", "--no-snapshot");
  for (const pid of pids) process.kill(pid, "SIGCONT");
  assert.match(paused.stderr, /the command has not restarted m\d; no further member was touched/);

  assert.match((await inDirectory("stop")).stdout, /^(m\d has stopped\n){3}$/);
  assert.equal((await up.end()).code, 0);
});

test("a member that cannot start fails the command, which shows the member's error", async (t) => {
  const up = new ClusterUpProcess(freshDirectory(t), ["--members=1", "--base-port=0", "--", "--frobnicate"]);
  assert.equal((await up.end()).code, 1);
  assert.match(up.output, /m1 +\| flag provided but not defined: -frobnicate/);
  assert.match(up.output, /m1 +\| EXITED before the cluster was ready: exit code 2/);
});

test("a program that cannot be spawned is named, and no other process is signaled", async (t) => {
  const up = new ClusterUpProcess(freshDirectory(t), ["--base-port=0", "--server=/nonexistent/server"]);
  assert.equal((await up.end()).code, 1);
  assert.match(up.output, /m1 +\| EXITED before the cluster was ready: spawn \/nonexistent\/server ENOENT/);
  // A signal to the process group would have come back to the command.
  assert.doesNotMatch(up.output, /SIGTERM/);
});

test("a port in use is reported with the flag that changes it, and nothing is left behind", async (t) => {
  const directory = freshDirectory(t);
  const taken = createServer();
  const port = await new Promise<number>((resolve) => {
    taken.listen(0, "127.0.0.1", () => resolve((taken.address() as { port: number }).port));
  });
  t.after(() => taken.close());
  const end = await runQuorate(["cluster", "up", "--members=1", `--base-port=${port}`, `--data-dir=${directory}`]);
  assert.equal(end.code, 1);
  assert.match(end.stderr, new RegExp(`port ${port} \\(m1, for clients\\) is taken`));
  assert.match(end.stderr, /--base-port/);
  assert.equal(existsSync(directory), false);
});

test("invalid arguments exit with 2 and name the problem", async () => {
  for (const [args, complaint] of [
    [["frob"], /unknown command "frob"/],
    [["up", "--members=8"], /--members must be a whole number from 1 to 7, not "8"/],
    [["up", "--base-port=x"], /--base-port must be a whole number/],
    [["up", "--frob"], /Unknown option '--frob'/],
    [["up", "stray"], /Unexpected argument 'stray'/],
    [["up", "--", "--name=x"], /--name differs from member to member/],
    [["up", "--", "--auto-tls"], /--auto-tls would be of no effect/],
    [["status", "-w", "xml"], /--write-out must be table or json, not "xml"/],
    [["status", "--endpoints=unix://x"], /only http and https endpoints/],
    [["status", "--cacert=/nowhere"], /--cacert: .*ENOENT/],
    [["status", "--cert=x.pem"], /--cert and --key belong together/],
    [["status", "--user=root"], /--user needs a password/],
  ] as const) {
    const end = await runQuorate(["cluster", ...args]);
    assert.equal(end.code, 2, args.join(" "));
    assert.match(end.stderr, complaint);
  }
  for (const args of [["--help"], ["up", "--help"], ["status", "-h"]]) {
    const end = await runQuorate(["cluster", ...args]);
    assert.equal(end.code, 0);
    assert.match(end.stdout, /^Usage:/);
  }
});

test("a cluster in which no member responds is reported as down", async () => {
  const end = await runQuorate(["cluster", "status", `--endpoints=127.0.0.1:${await freePort()}`]);
  assert.equal(end.code, 2);
  assert.match(end.stdout, /DOWN: No endpoint answers: .*ECONNREFUSED/);
});

for (const [server, flags] of [
  ["quorate", []],
  ["etcd", [`--server=${pathOf("etcd")}`]],
] as const) {
  test(`three members of ${server} are reported as healthy, degraded and down as they die`, {
    skip: server === "etcd" && without("etcd"),
  }, async (t) => {
    const up = new ClusterUpProcess(freshDirectory(t), ["--base-port=0", ...flags]);
    await up.untilReady();
    const statusOf = (...more: string[]) => runQuorate(["cluster", "status", `--endpoints=${up.endpoints}`, ...more]);

    const well = await statusOf("-w", "json");
    assert.equal(well.code, 0, well.stdout);
    const { health, quorum, leader, members } = JSON.parse(well.stdout);
    assert.equal(health, "healthy");
    assert.deepEqual(quorum, { voters: 3, needed: 2, reachable: 3, survives: 1 });
    assert.deepEqual(
      members.map((member: { name: string }) => member.name),
      ["m1", "m2", "m3"],
    );
    const leading = members.find((member: { id: string }) => member.id === leader);
    assert.equal(leading.role, "leader");
    // One endpoint is enough to discover the other members.
    const one = await runQuorate(["cluster", "status", `--endpoints=${up.endpoints.split(",")[0]}`]);
    assert.match(one.stdout, new RegExp(`Everything is well: ${leading.name} leads 3 voting members; .*1 failure`));
    const release = server === "quorate" ? `Quorate ${VERSIONS.own}` : `etcd ${members[0].version}`;
    assert.equal(one.stdout.split(`| ${release} `).length - 1, 3, one.stdout);
    if (server === "quorate") assert.equal(members[0].version, VERSIONS.etcd);
    // etcd reports its quota only since 3.6.
    if (server === "quorate") assert.match(one.stdout, /\| QUOTA USED \|.*\n.*\n(\| m\d .*\| 0 % +\| +\|\n){3}/);

    const [firstDead, secondDead] = ["m1", "m2", "m3"].filter((name) => name !== leading.name);
    process.kill(up.pids(firstDead)[0]!, "SIGKILL");
    await up.prints(/2 of 3 run, the cluster keeps serving; one more loss stops it/);
    const degraded = await statusOf();
    assert.equal(degraded.code, 1, degraded.stdout);
    assert.match(degraded.stdout, new RegExp(`Degraded: ${firstDead} at .* does not answer: .*no further failure`));
    assert.match(degraded.stdout, new RegExp(`^ {2}.* cluster replace ${firstDead} --endpoints=${up.endpoints}$`, "m"));

    process.kill(up.pids(secondDead)[0]!, "SIGKILL");
    await up.prints(/1 of 3 run, 2 are needed/);
    const down = await statusOf();
    assert.equal(down.code, 2, down.stdout);
    assert.match(down.stdout, /DOWN: Only 1 of 3 voting members answer; 2 are needed/);
    assert.equal((await up.stop("SIGTERM")).code, 0, up.output);
    assert.match(up.output, new RegExp(`^${leading.name} +\\| stopped$`, "m"));
  });
}
