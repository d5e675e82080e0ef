/** The system packages and the unit under a real systemd, used as docs/guides/systemd.md says. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after, afterEach, before, describe, it } from "node:test";
import { writeSystemPackages } from "../../packaging/system-packages.ts";
import { NamespacedNetwork } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { hasPrinted, stepsOf } from "../manual/page.ts";
import { LAST_RELEASE } from "../upgrades/release-builder.ts";
import { artifact, earlierArtifacts, ROOT, serveDirectory, VERSION, type WebServer, withoutTools } from "./harness.ts";
import { debianRoot, Machine, withoutMachines } from "./systemd-machine.ts";

/** Returns the text of the code blocks under a heading of a guide. */
function blocksOf(guide: string, heading: string): string[] {
  const page = readFileSync(join(ROOT, "docs/guides", guide), "utf8");
  const section = page.split(/^## /m).find((text) => text.startsWith(`${heading}\n`))!;
  return [...section.matchAll(/^```\w*\n(.*?)^```$/gms)].map(([, text]) => text!);
}

const [INSTALL] = blocksOf("systemd.md", "Install the package") as [string];
const [CLUSTER] = blocksOf("systemd.md", "Start the cluster") as [string];
const REFERENCE = "../reference/deployment.md";
const [WITHOUT_PACKAGE, SWITCH] = blocksOf(REFERENCE, "systemd without a package") as [string, string];
const [, UNINSTALL] = blocksOf(REFERENCE, "Uninstall") as [string, string];
const [LOGROTATE] = blocksOf("audit-log.md", "Rotate with logrotate");
const LAST_VERSION = "1.3.0";
const NEXT_VERSION = "99.0.0";
const RPM = `quorate-${VERSION}-1.x86_64.rpm`;
const ARCHIVE = `quorate-${VERSION}-linux-x64`;
const WAIT_MS = 120_000;
const skip = withoutMachines() || withoutTools("nfpm", "python3") || (process.arch !== "x64" && "it needs x64");

/** Writes the packages of a later release to `out`. As after any change of the code, its compiled files have other names. */
function writeNextRelease(archive: string, out: string): void {
  const unfinished = `${out}-unfinished`;
  rmSync(unfinished, { recursive: true, force: true });
  mkdirSync(unfinished);
  const directory = join(unfinished, ARCHIVE);
  execFileSync("tar", ["--extract", "--file", archive, "--directory", unfinished]);
  const files = globSync(join(directory, "lib/dist/*.*"));
  const hashes = new Set(files.flatMap((path) => /-([A-Z0-9]{8}|[0-9a-f]{12})\.[a-z.]+$/.exec(path)?.[1] ?? []));
  const renamed = (text: string): string => text.replaceAll(new RegExp([...hashes].join("|"), "g"), "$&0");
  for (const path of files) {
    if (path.endsWith("js")) writeFileSync(path, renamed(readFileSync(path, "utf8")));
    renameSync(path, renamed(path));
  }
  process.env.SOURCE_DATE_EPOCH = "0";
  writeSystemPackages("x64", directory, unfinished, NEXT_VERSION);
  rmSync(directory, { recursive: true });
  renameSync(unfinished, out);
}

function property(machine: Machine, name: string): string {
  return machine.run(`systemctl show quorate --value --property ${name}`);
}

/** Returns whether the unit runs, and whether it starts at boot. */
function stateOf(machine: Machine): string {
  return `${property(machine, "ActiveState")}, ${property(machine, "UnitFileState")}`;
}

/** Repeats a script until it succeeds, and returns its output. */
async function eventually(machine: Machine, script: string): Promise<string> {
  const succeeded = (): { output: string } | null => {
    const outcome = machine.attempt(script);
    return outcome.code === 0 ? outcome : null;
  };
  // The last attempt throws with the output and the journal.
  return (await until(script, succeeded, WAIT_MS).catch(() => ({ output: machine.run(script) }))).output;
}

function addSettings(machine: Machine, ...lines: readonly string[]): void {
  machine.run(`printf '%s\\n' ${lines.join(" ")} | sudo tee -a /etc/quorate.env`);
}

/** Mounts a new volume at `path`, now and at each boot. Returns a second path to its files. */
function addVolume(machine: Machine, path: string): string {
  const volume = `/var/volume${path.replaceAll("/", "-")}`;
  machine.run(`
    sudo mkdir -p ${volume}/lost+found ${path}
    echo ${volume} ${path} none bind,nofail | sudo tee -a /etc/fstab
    sudo systemctl daemon-reload; sudo mount ${path}`);
  return volume;
}

/** Installs the .deb of this release, or that of the last one. */
function installPackage(machine: Machine, release: "this" | "last"): void {
  const install = INSTALL.replace("apt-get install -y", "dpkg --install");
  machine.run(release === "this" ? install : `RELEASE=$RELEASE/last; ${install}`);
}

/** Starts a cluster of one, whose key `kept` {@link assertKept} reads. */
async function startAlone(machine: Machine): Promise<void> {
  addSettings(machine, `ETCD_ADDRESS=${machine.address}`, "ETCD_AUDIT_LOG=/var/log/quorate/audit.log");
  machine.run("sudo systemctl enable quorate; sudo systemctl restart quorate; sudo quorate put kept yes");

  // The audit log is written every 50 ms, so a crash at once would lose the line.
  await eventually(machine, "sudo grep kept /var/log/quorate/audit.log");
}

/** Checks that the service runs this version with its data, its CA and its audit log. */
async function assertKept(machine: Machine, version: string): Promise<void> {
  assert.equal(await eventually(machine, "sudo quorate get kept --print-value-only"), "yes");
  const program = machine.run(`sudo readlink /proc/${property(machine, "MainPID")}/exe`);
  assert.equal(machine.run(`${program.replace("lib/node", "bin/quorate")} version`).split(/\s/)[1], version);
  const key = `key-${performance.now()}`;
  machine.run(`sudo quorate cluster invite; sudo quorate put ${key} x`);
  await eventually(machine, `sudo grep ${key} /var/log/quorate/audit.log`);
  machine.run("sudo grep kept /var/log/quorate/audit.log");
}

/** Runs a command as an interactive shell does: on a terminal, as a job of its own in the foreground. */
function type(machine: Machine, command: string): ReturnType<Machine["attempt"]> {
  const quoted = command.replaceAll("'", String.raw`'\''`);
  const { code, output } = machine.attempt(`SHELL=/bin/bash script -qec 'set -m; ${quoted}; exit $?' /dev/null`);
  return { code, output: output.replaceAll("\r", "") };
}

/** Types the start command in `printed`, and then the commands with which that responds. */
function followAdvice(machine: Machine, printed: string, prefix = ""): void {
  const { code, output } = type(machine, `${prefix}${/quorate serve .*/.exec(printed)![0]}`);
  assert.equal(code, 1, output);
  machine.run(`test -z "$(find . -name '*.etcd')"\n${output.match(/^ {2}.*/gm)!.join("\n")}`);
}

/** Restarts the unit, which must fail, and returns its last reason. */
function refusalOf(machine: Machine): string {
  assert.notEqual(machine.attempt("sudo systemctl restart quorate").code, 0);
  return machine.run(
    "sudo journalctl --sync; sudo journalctl --unit quorate --output cat | grep 'cannot start' | tail -1",
  );
}

/** Returns a checksum of the names, owners, modes and contents of the member's files. */
function dataChecksum(machine: Machine): string {
  return machine.run("sudo tar --create --sort=name --directory /var/lib/quorate/ data | sha256sum");
}

describe("under systemd", { skip, timeout: 1_800_000 }, () => {
  let served: string;
  let network: NamespacedNetwork;
  let web: WebServer;
  let serveNextRelease: () => void;
  const machines: Machine[] = [];

  before(async () => {
    debianRoot();
    served = mkdtempSync(join(tmpdir(), "quorate-served-"));
    const archive = join(artifact("archive-x64"), `${ARCHIVE}.tar.gz`);
    const packages = artifact("packages-x64");
    // It is kept for as long as the artifact beside it.
    const next = `${packages}-next`;
    serveNextRelease = () => void (existsSync(next) || writeNextRelease(archive, next));
    const files = [archive, join(artifact("install-script"), "install.sh"), ...globSync(join(packages, "quorate*"))];
    for (const path of files) symlinkSync(path, join(served, basename(path)));
    execFileSync("sh", ["-c", "sha256sum quorate* >SHA256SUMS"], { cwd: served });
    symlinkSync(earlierArtifacts(LAST_RELEASE, "install-script", "archive-x64", "packages-x64"), join(served, "last"));
    symlinkSync(next, join(served, "next"));
    network = new NamespacedNetwork();
    web = await serveDirectory(served, { host: network.ownAddress });
  });
  after(() => {
    web?.close();
    network?.dispose();
    if (served !== undefined) rmSync(served, { recursive: true });
  });

  async function newMachine(): Promise<Machine> {
    const machine = new Machine(await network.addHost(), { RELEASE: web.url });
    machines.push(machine);
    await machine.boot();
    return machine;
  }

  async function disposeMachines(): Promise<void> {
    for (const machine of machines.splice(0)) await machine.dispose();
  }

  describe("three machines with the .deb", () => {
    let a: Machine;
    let b: Machine;
    let c: Machine;
    before(async () => {
      [a, b, c] = [await newMachine(), await newMachine(), await newMachine()];
    });
    after(disposeMachines);

    const allIsWell = (): Promise<string> => eventually(a, "sudo quorate cluster status | grep 'survives 1 failure'");

    it("installing creates the user and private settings, and starts nothing, not even at a first boot", () => {
      assert.notEqual(a.attempt("command -v node nodejs").code, 0);
      for (const machine of [a, b, c]) assert.match(machine.run(INSTALL), /edit \/etc\/quorate.env, and then start/);
      assert.match(a.run("cat /etc/passwd"), /^quorate:.*nologin$/m);
      assert.equal(a.run("stat --format '%U %a' /etc/quorate.env"), "root 600");
      assert.equal(a.run("systemd-analyze verify quorate.service"), "");
      a.run("sudo systemctl preset quorate");
      assert.equal(stateOf(a), "inactive, disabled");
      a.run("test ! -e /var/lib/quorate");
    });

    it("the guide's commands make a cluster", async () => {
      let token = "";
      for (const step of stepsOf(`\`\`\`console\n${CLUSTER}\`\`\``)) {
        assert.equal(step.kind, "command");
        const machine = [a, b, c][Number(step.machine!.at(-1)) - 1]!;
        const command = step.text.replace("10.0.0.1", a.address).replace("TOKEN", token);
        // A new member serves before it votes.
        if (command.endsWith("status")) await allIsWell();
        const printed = machine.run(command);
        assert.ok(hasPrinted(printed, step.output), `${command} printed:\n${printed}`);
        token = /q1-\S+/.exec(printed)?.[0] ?? token;
      }
    });

    it("a user without sudo is told why she can neither read keys nor invite", () => {
      assert.match(a.attempt("quorate get before").output, /can read \/var\/lib\/quorate\/data, for example with sudo/);
      assert.match(a.attempt("quorate cluster invite").output, /permission.*\/var\/lib\/quorate\/data|sudo/);
    });

    it("the cluster survives the crash of a machine, whose member is back after a boot", async () => {
      a.run("sudo quorate put before crash");
      await a.crash();
      await eventually(b, "sudo quorate put after crash");
      assert.equal(c.run("sudo quorate get before --print-value-only"), "crash");
      await a.boot();
      assert.equal(await eventually(a, "sudo quorate get after --print-value-only"), "crash");
      await allIsWell();
    });

    it("the member runs in the unit's sandbox", () => {
      const pid = property(a, "MainPID");
      const status = a.run(`sudo cat /proc/${pid}/status`);
      const expected = [
        `Uid:\t${a.run("id -u quorate")}\t`,
        "CapBnd:\t0{16}",
        "NoNewPrivs:\t1",
        "Seccomp:\t2",
        "Umask:\t0077",
      ];
      for (const line of expected) assert.match(status, new RegExp(`^${line}`, "m"));
      assert.notEqual(a.run(`sudo readlink /proc/${pid}/ns/user`), a.run("readlink /proc/self/ns/user"));

      a.run("sudo install -d -m 777 /srv/open; touch /tmp/of-ann /home/ann/own; chmod 755 /home/ann");
      const asMember = `sudo nsenter --target ${pid} --mount setpriv --reuid=quorate --regid=quorate --clear-groups`;
      assert.match(a.attempt(`${asMember} touch /srv/open/file`).output, /Read-only file system/);
      assert.match(a.attempt(`${asMember} ls /home/ann/own`).output, /Permission denied/);
      assert.match(a.attempt(`${asMember} ls /tmp/of-ann`).output, /No such file/);
      assert.match(a.attempt("ls /var/lib/quorate/data").output, /Permission denied/);
      assert.doesNotMatch(a.run("sudo journalctl --unit quorate"), /EPERM|EROFS|EACCES|[Ff]ailed to set up/);
    });

    it("the watchdog restarts a member that has stopped, and no other", async () => {
      const pid = property(b, "MainPID");
      b.run(`sudo kill -STOP ${pid}`);
      await until("it runs again", () => property(b, "NRestarts") === "1" && stateOf(b) === "active, enabled", WAIT_MS);
      assert.match(b.run("sudo journalctl --unit quorate"), /Watchdog timeout/);
      assert.deepEqual([property(a, "NRestarts"), property(c, "NRestarts")], ["0", "0"]);
      await allIsWell();
    });

    it("logrotate's own service rotates the audit log, and no line is lost", async () => {
      addSettings(c, "ETCD_AUDIT_LOG=/var/log/quorate/audit.log");
      c.run(`sudo tee /etc/logrotate.d/quorate <<'END'\n${LOGROTATE}END\nsudo systemctl restart quorate`);
      const pid = property(c, "MainPID");
      for (const day of [1, 2, 3]) {
        await eventually(c, `sudo quorate put day-${day} x`);
        await eventually(c, `sudo grep day-${day} /var/log/quorate/audit.log`);
        if (day === 3) break;
        const state = 'logrotate state -- version 2\\n"/var/log/quorate/audit.log" 2020-1-1-0:0:0\\n';
        c.run(`printf '${state}' | sudo tee /var/lib/logrotate/status; sudo systemctl start logrotate`);
      }
      c.run("sudo zgrep day-1 /var/log/quorate/audit.log.2.gz; sudo grep day-2 /var/log/quorate/audit.log.1");
      assert.equal(property(c, "MainPID"), pid);
    });

    it("an upgrade leaves the member running, and it still starts threads and processes", async () => {
      c.run(`
        sudo install -d -o quorate /srv/backups
        sudo mkdir /etc/systemd/system/quorate.service.d
        printf '[Service]\\nReadWritePaths=/srv/backups\\n' | sudo tee /etc/systemd/system/quorate.service.d/override.conf`);
      addSettings(c, "ETCD_BACKUP_TO=/srv/backups", "ETCD_BACKUP_EVERY=5s", "ETCD_BCRYPT_COST=4");
      c.run("sudo systemctl daemon-reload; sudo systemctl restart quorate");
      const unchanged = (): string[] => [property(c, "MainPID"), c.run("sudo cat /etc/quorate.env")];
      const before = unchanged();
      const oldFiles = c.run("ls /usr/lib/quorate/lib/dist/{server-*.cjs,*-worker-*.js}").split("\n");

      serveNextRelease();
      const name = `quorate_${NEXT_VERSION}-1_amd64.deb`;
      c.run(`curl -fsSLO $RELEASE/next/${name}; sudo apt-get install -y ./${name}`);
      for (const path of oldFiles) c.run(`test ! -e ${path}`);
      // needrestart has seen the deleted program.
      assert.match(c.run("sudo needrestart -r a -l"), /deferred:\s+systemctl restart quorate/);

      const { header } = JSON.parse(c.run("sudo quorate put upgraded yes --write-out json"));
      c.run("sudo quorate ctl --command-timeout 1m user add ann:secret");
      c.run("sudo quorate ctl --command-timeout 1m defrag; sudo quorate ctl snapshot save saved.db");
      c.run(`sudo sh -c 'cd /var/lib/quorate/data/authority &&
        curl -fsS --cacert authority.pem --cert member.pem --key member.key https://127.0.0.1:2379/ui/ >/dev/null'`);
      await eventually(c, `sudo find /srv/backups -name '*-rev${header.revision}-*.db' | grep .`);
      assert.deepEqual(unchanged(), before);
      assert.equal(property(c, "NeedDaemonReload"), "no");

      c.run("sudo systemctl restart quorate");
      assert.equal(await eventually(c, "sudo quorate get upgraded --print-value-only"), "yes");
    });

    it("removal and purge stop the member and keep its data, on which a new installation continues", async () => {
      const removal = b.run("sudo apt-get remove -y quorate");
      assert.match(removal, /data stays in \/var\/lib\/quorate/);
      assert.doesNotMatch(removal, /warning/);
      assert.equal(b.attempt("pgrep --uid quorate").output, "");
      b.run("test ! -e /usr/lib/quorate; test ! -L /etc/systemd/system/multi-user.target.wants/quorate.service");
      const [checksum, settings] = [dataChecksum(b), b.run("sudo grep ^ETCD /etc/quorate.env")];
      b.run("sudo apt-get purge -y quorate; test ! -e /etc/quorate.env; id quorate");
      assert.equal(dataChecksum(b), checksum);

      b.run(INSTALL);
      assert.equal(stateOf(b), "inactive, disabled");
      addSettings(b, settings);
      b.run("sudo systemctl enable --now quorate");
      assert.equal(await eventually(b, "sudo quorate get upgraded --print-value-only"), "yes");
      await allIsWell();
    });

    it("a member that is removed from its cluster stays down", async () => {
      a.run(`sudo quorate cluster remove ${b.address} --yes`);
      await until("it has exited", () => property(b, "SubState") === "dead", WAIT_MS);
      assert.equal(property(b, "Result"), "success");
    });
  });

  describe("a volume", () => {
    afterEach(disposeMachines);

    for (const path of ["/var/lib/quorate", "/var/lib/quorate/data"]) {
      it(`at ${path} holds the data, also after a downgrade, and the member does not start without it`, async () => {
        const machine = await newMachine();
        const volume = addVolume(machine, path);
        addVolume(machine, "/var/log/quorate");
        machine.run(INSTALL);
        await startAlone(machine);
        machine.run(`sudo find ${volume} -name member | grep .`);
        await machine.reboot();
        await assertKept(machine, VERSION);

        installPackage(machine, "last");
        machine.run("sudo systemctl restart quorate");
        await assertKept(machine, LAST_VERSION);

        machine.run(`sudo sed -i '\\| ${path} |s/none bind/nosuchfs defaults/' /etc/fstab`);
        await machine.reboot();
        assert.match(machine.attempt("sudo systemctl start quorate").output, /dependency/);
        machine.run("sudo test ! -e /var/lib/quorate/data/member");
      });
    }
  });

  describe("an installation of the last release", () => {
    afterEach(disposeMachines);

    for (const volume of [null, "/var/lib/private/quorate"]) {
      it(`keeps its data through an upgrade and a downgrade of the package, on ${volume ?? "no volume"}`, async () => {
        const machine = await newMachine();
        if (volume !== null) addVolume(machine, volume);
        installPackage(machine, "last");
        await startAlone(machine);
        installPackage(machine, "this");
        machine.run("sudo quorate put upgraded yes; sudo systemctl restart quorate");
        await assertKept(machine, VERSION);
        assert.equal(machine.run("sudo find /var/{lib,log}/quorate/ ! -user quorate"), "");
        await machine.reboot();
        await assertKept(machine, VERSION);
        installPackage(machine, "last");
        machine.run("sudo systemctl restart quorate");
        await assertKept(machine, LAST_VERSION);
      });
    }

    it("keeps its data through install.sh, with either unit and either kind of user", async () => {
      const machine = await newMachine();
      const install = (from: string): string =>
        machine.run(`curl -fsSL ${from}/install.sh | sudo sh -s -- --from ${from}`);
      const restartAs = (version: string, before = ""): Promise<void> => {
        machine.run(`${before}\nsudo systemctl restart quorate`);
        return assertKept(machine, version);
      };
      const withoutUser = WITHOUT_PACKAGE.replace(/.*sysusers.*/, "");
      install("$RELEASE/last");
      machine.run(withoutUser);
      await startAlone(machine);
      install("$RELEASE");
      await restartAs(VERSION);
      await restartAs(VERSION, withoutUser);
      await restartAs(VERSION, WITHOUT_PACKAGE);
      assert.equal(property(machine, "UID"), machine.run("grep ^quorate: /etc/passwd | cut -d: -f3"));
      install("$RELEASE/last");
      await restartAs(LAST_VERSION);
      await restartAs(LAST_VERSION, withoutUser);
    });

    it("keeps its data when the archive is uninstalled, and nothing else", async () => {
      const machine = await newMachine();
      const install = `curl -fsSL $RELEASE/install.sh | sudo sh -s -- --from $RELEASE\n${WITHOUT_PACKAGE}`;
      machine.run(install);
      await startAlone(machine);
      machine.run(UNINSTALL);
      assert.equal(
        machine.run("ls /opt /usr/local/bin /etc/systemd/system | grep quorate || pgrep -x quorate || true"),
        "",
      );
      machine.run(`${install}\nsudo systemctl restart quorate`);
      await assertKept(machine, VERSION);
    });

    it("finds data that StateDirectory= has put in /var/lib/private without the link, and starts empty once it is deleted", async () => {
      const machine = await newMachine();
      machine.run(INSTALL);
      await startAlone(machine);
      machine.run("sudo systemctl stop quorate; sudo mkdir -p -m 700 /var/lib/private");
      machine.run("sudo mv /var/lib/quorate /var/lib/private/; sudo systemctl start quorate");
      await assertKept(machine, VERSION);
      machine.run("sudo systemctl stop quorate; sudo rm -r /var/lib/private/quorate; sudo systemctl start quorate");
      assert.equal(machine.run("sudo quorate get kept"), "");
    });
  });

  describe("a printed start command, typed on a machine with the package,", () => {
    let a: Machine;
    let b: Machine;
    let c: Machine;
    let d: Machine;
    before(async () => {
      [a, b, c, d] = [await newMachine(), await newMachine(), await newMachine(), await newMachine()];
      for (const machine of [a, b, c, d]) installPackage(machine, "this");
    });
    after(disposeMachines);

    const allIsWell = (): Promise<string> => eventually(b, "sudo quorate cluster status | grep 'survives 1 failure'");

    it("leads to the service for an invited member, with or without sudo", async () => {
      await startAlone(a);
      followAdvice(b, a.run("sudo quorate cluster invite"));
      // Debian's sudo, which the restore below uses, opens a terminal of its own.
      c.run("echo 'Defaults !use_pty' | sudo tee /etc/sudoers.d/no-pty");
      followAdvice(c, a.run("sudo quorate cluster invite"), "sudo ");
      await allIsWell();
      await c.reboot();
      assert.equal(await eventually(c, "sudo quorate get kept --print-value-only"), "yes");
    });

    it("leads to the service for the replacement of a member that has lost its disk", async () => {
      a.run("sudo systemctl stop quorate; sudo rm -r /var/lib/quorate");
      assert.match(refusalOf(a), /calls it as one of its cluster/);
      b.run(`sudo quorate cluster replace ${a.address} --with ${d.address} --yes >replaced 2>&1 &`);
      followAdvice(d, await eventually(b, "grep 'quorate serve' replaced"));
      await eventually(b, "grep Done replaced");
      await d.reboot();
      assert.equal(await eventually(d, "sudo quorate get kept --print-value-only"), "yes");
      await allIsWell();
    });

    it("brings that machine back, whose unit has begun no second cluster although nobody calls it", async () => {
      await a.reboot();
      assert.match(refusalOf(a), /has called it as one of its cluster/);
      a.run("sudo test ! -e /var/lib/quorate/data/member/db");
      followAdvice(a, b.run("sudo quorate cluster invite"));
      assert.equal(await eventually(a, "sudo quorate get kept --print-value-only"), "yes");
    });

    it("leads to the service after a restore, on a machine that has an old join token", async () => {
      const machine = await newMachine();
      installPackage(machine, "this");
      addSettings(machine, `ETCD_JOIN=${/q1-\S+/.exec(b.run("sudo quorate cluster invite"))}`);
      b.run("sudo quorate ctl snapshot save saved.db");
      machine.run(`echo ${b.run("sudo gzip --stdout saved.db | base64 -w0")} | base64 -d | gunzip >saved.db`);
      const restore = `sudo quorate cluster restore saved.db --address ${machine.address} --yes`;
      machine.run(`mkdir scripted; cd scripted; ${restore.replace("sudo", "").replace("saved", "../saved")}`);
      machine.run("rm -r scripted");
      const [flag] = /--data-dir \S+/.exec(type(machine, restore).output)!;
      followAdvice(machine, machine.run(`${restore} ${flag}`));
      await machine.reboot();
      assert.equal(await eventually(machine, "sudo quorate get kept --print-value-only"), "yes");
    });

    it("runs as it is with a directory of its own, and in another unit", async () => {
      const machine = await newMachine();
      const serve = `quorate serve --address ${machine.address}`;
      installPackage(machine, "this");
      machine.run(`sudo systemd-run --unit own ${serve}`);
      await eventually(machine, "sudo quorate put in unit");
      machine.run(`sudo systemctl stop own; ${serve} --data-dir own >log 2>&1 &`);
      await eventually(machine, "sudo quorate put by hand");
    });

    it("runs as it is in a script, even on a terminal, and warns of the next reboot", async () => {
      const machine = await newMachine();
      installPackage(machine, "this");
      const [serve] = /quorate serve .*/.exec(b.run("sudo quorate cluster invite"))!;
      // The cluster's audit log is in a directory that only the service can write to.
      machine.run(`echo '${serve.replace("/var/log/quorate/", "")}; exit' >join.sh`);
      machine.run("SHELL=/bin/bash script -qfec 'set -m; sh join.sh; exit' log >/dev/null 2>&1 &");
      assert.equal(await eventually(machine, "sudo quorate get kept --print-value-only"), "yes");
      machine.run("grep 'outside quorate.service' log");
    });
  });

  describe("a machine with the archive's unit", () => {
    after(disposeMachines);

    it("is left alone by the package, until the guide's commands switch to that with the same data", async () => {
      const machine = await newMachine();
      machine.run(`
        sudo mkdir /opt/quorate
        curl -fsSL $RELEASE/${ARCHIVE}.tar.gz | sudo tar xz -C /opt/quorate --strip-components=1
        sudo ln -s /opt/quorate/bin/quorate /usr/local/bin/
        ${WITHOUT_PACKAGE.replace(/.*sysusers.*/, "")}`);
      addSettings(machine, `ETCD_ADDRESS=${machine.address}`);
      machine.run("sudo systemctl enable --now quorate; sudo quorate put from archive; sudo quorate cluster invite");
      const [pid, dynamicId] = [property(machine, "MainPID"), property(machine, "UID")];

      const [aptGet, ...rest] = SWITCH.trim().split("\n");
      const install = INSTALL.replace(/ && .*/, "") + aptGet;
      const advice = machine.run(install).match(/(?<=^ +)sudo .*/gm);
      assert.deepEqual(advice, rest.slice(0, 3));
      machine.run(`sudo apt-get remove -y quorate; ${install}`);
      assert.deepEqual([property(machine, "MainPID"), stateOf(machine)], [pid, "active, enabled"]);

      machine.run(`${rest.join("\n")}\nsudo rm -r /opt/quorate`);
      assert.notEqual(property(machine, "UID"), dynamicId);
      assert.equal(property(machine, "UID"), machine.run("grep ^quorate: /etc/passwd | cut -d: -f3"));
      await machine.crash();
      await machine.boot();
      assert.equal(await eventually(machine, "sudo quorate get from --print-value-only"), "archive");
      machine.run("sudo quorate cluster invite");
    });
  });

  describe("a machine with Debian's etcd", () => {
    let machine: Machine;
    before(async () => {
      machine = await newMachine();
      machine.run("sudo apt-get install -y --no-install-recommends etcd-server etcd-client; etcdctl put owner etcd");
      machine.run(INSTALL);
    });
    after(disposeMachines);

    it("keeps etcd's commands, and a start on etcd's ports fails with the reason", async () => {
      assert.equal(machine.run("command -v etcd etcdctl"), "/usr/bin/etcd\n/usr/bin/etcdctl");
      assert.doesNotMatch(machine.run("etcd --version"), /Quorate/i);
      assert.notEqual(machine.attempt("sudo systemctl start quorate").code, 0);
      await eventually(machine, "sudo journalctl --unit quorate | grep -E ':23(79|80).*in use'");
      machine.run("sudo systemctl stop quorate");
    });

    it("runs both servers on different ports, and keeps etcd after a purge", () => {
      const url = "http://127.0.0.1:12379";
      addSettings(
        machine,
        `ETCD_{LISTEN,ADVERTISE}_CLIENT_URLS=${url}`,
        "ETCD_LISTEN_PEER_URLS=http://127.0.0.1:12380",
      );
      machine.run(`sudo systemctl start quorate; etcdctl --endpoints ${url} put owner quorate`);
      assert.equal(
        machine.run(`/usr/lib/quorate/bin/etcdctl --endpoints ${url} get owner --print-value-only`),
        "quorate",
      );
      machine.run("sudo apt-get purge -y quorate");
      assert.equal(machine.run("etcdctl get owner --print-value-only"), "etcd");
    });
  });

  describe("a machine with the .rpm", () => {
    after(disposeMachines);

    it("installs without a start, upgrades without a restart, and erases without the data", async () => {
      const machine = await newMachine();
      // On Debian, rpm's database does not know the C library.
      const install = (path: string): string =>
        machine.run(`curl -fsSL -o quorate.rpm $RELEASE/${path}; sudo rpm --upgrade --nodeps quorate.rpm`);
      install(RPM);
      assert.equal(stateOf(machine), "inactive, disabled");
      assert.equal(
        machine.run("sudo rpm --verify --nodeps quorate; stat --format '%U %a' /etc/quorate.env"),
        "root 600",
      );
      addSettings(machine, `ETCD_ADDRESS=${machine.address}`);
      machine.run("sudo systemctl enable --now quorate; sudo quorate put from rpm; sudo quorate cluster invite");

      const pid = property(machine, "MainPID");
      serveNextRelease();
      install(`next/quorate-${NEXT_VERSION}-1.x86_64.rpm`);
      assert.deepEqual([property(machine, "MainPID"), stateOf(machine)], [pid, "active, enabled"]);
      machine.run("sudo quorate ctl snapshot save saved.db; sudo quorate cluster invite");

      machine.run("sudo rpm --erase quorate; test ! -e /usr/lib/quorate");
      assert.equal(machine.attempt("pgrep --uid quorate").output, "");
      install(RPM);
      machine.run("sudo mv /etc/quorate.env.rpmsave /etc/quorate.env; sudo systemctl start quorate");
      assert.equal(machine.run("sudo quorate get from --print-value-only"), "rpm");
    });
  });
});
