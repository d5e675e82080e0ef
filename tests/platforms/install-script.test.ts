/**
 * install.sh, on machines without Node, from a web server that holds the release. The machines are those of the manual's
 * sandbox (manual/terminal.ts), and the fourth is the web server.
 */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import {
  appendFileSync,
  chmodSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { installScript } from "../../packaging/install-script.ts";
import { until } from "../harness/processes.ts";
import { stepsOf } from "../manual/page.ts";
import { take } from "../manual/steps.ts";
import { Terminal, withoutOwnMachines } from "../manual/terminal.ts";
import { artifact, ROOT, VERSION, withoutRoot, withoutTools } from "./harness.ts";

const GUIDE = readFileSync(join(ROOT, "docs/guides/deploy.md"), "utf8");
const SERVER = "http://10.0.0.4:8000";
const NAME = `quorate-${VERSION}-linux-${process.arch}`;
const NOBODY = 65534;
/** All that the machines have, besides curl or wget. */
const COMMANDS = "sh cat getconf gzip id ln mkdir mktemp mv readlink rm sha256sum sync tar uname".split(" ");

const skip = withoutRoot() || withoutOwnMachines() || withoutTools("curl", "wget", "python3", "setpriv");

/** Returns each libatomic in the dynamic loader's cache. */
function libatomicPaths(): string[] {
  const cache = execFileSync("/sbin/ldconfig", ["--print-cache"], { encoding: "utf8" });
  return cache.match(/(?<==> ).*\/libatomic\.so\.1$/gm)!;
}

describe("install.sh", { skip }, () => {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-install-"));
  const site = join(scratch, "site");
  let terminal: Terminal;

  before(async () => {
    chmodSync(scratch, 0o755);
    for (const part of ["install-script", `archive-${process.arch}`]) {
      cpSync(artifact(part), join(site, "release"), { recursive: true });
    }
    terminal = new Terminal({ directory: scratch });
    await terminal.start("python3 -u -m http.server --bind 10.0.0.4 --directory site 8000", ["Serving"], "machine-4");
    // Root installs into these, so the sandbox has its own.
    await terminal.run("mount -t tmpfs tmpfs /opt && mount -t tmpfs tmpfs /usr/local/bin", []);
    await new User().run("! command -v node");
  });

  after(async () => {
    await terminal?.dispose();
    rmSync(scratch, { recursive: true, force: true, maxRetries: 5 });
  });

  /** A user with an empty home directory, and a PATH of a few commands. */
  class User {
    readonly home: string = mkdtempSync(join(scratch, "home of "));
    readonly #path: string = mkdtempSync(join(scratch, "path-"));
    readonly #id: number;
    /** Shell code that runs before each command. */
    profile = `RELEASE=${SERVER}/release`;

    constructor({ id = NOBODY, downloader = "curl" } = {}) {
      this.#id = id;
      execFileSync("chown", [`${id}:${id}`, this.home, this.#path]);
      for (const name of [...COMMANDS, downloader]) {
        const program = execFileSync("sh", ["-c", `command -v ${name}`], { encoding: "utf8" }).trim();
        symlinkSync(program, join(this.#path, name));
      }
    }

    /** Puts a shell script on PATH, in place of any command of that name. */
    replace(name: string, script: string): void {
      rmSync(join(this.#path, name), { force: true });
      writeFileSync(join(this.#path, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
    }

    /** Returns the command line by which root runs `command` as this user. */
    typing(command: string): string {
      const script = `cd; ${this.profile}; ${command}`.replaceAll("'", "'\\''");
      const environment = `HOME='${this.home}' PATH=${this.#path}:/usr/local/bin`;
      return `setpriv --reuid=${this.#id} --regid=${this.#id} --clear-groups env -i ${environment} sh -ec '${script}'`;
    }

    run(command: string, output = "", machine = "machine-4"): Promise<void> {
      return terminal.run(this.typing(command), [output], machine);
    }

    /** Runs the script of `directory` on the web server. */
    install(directory: string, output: string, flags = ""): Promise<void> {
      return this.run(`sh ${site}/release/install.sh --from ${SERVER}/${directory} ${flags}`, output);
    }

    async isRefused(directory: string, reason: string, flags = ""): Promise<void> {
      const held = this.installed();
      await assert.rejects(this.install(directory, "", flags), ({ message }: Error) => {
        assert.ok(message.includes("ended with 1:") && message.includes(reason), message);
        return true;
      });
      assert.deepEqual(this.installed(), held);
    }

    installed(): string[] {
      const directories = [".local/bin", ".local/lib"].map((name) => join(this.home, name));
      return directories.filter(existsSync).flatMap((directory) => readdirSync(directory).sort());
    }
  }

  /** Serves a release whose program is the shell script `program`. `change` alters the archive after its checksum is taken. */
  function serveSmall(directory: string, program: string, change: (archive: string) => void = () => {}): void {
    const cwd = join(site, directory);
    mkdirSync(join(cwd, NAME, "bin"), { recursive: true });
    writeFileSync(join(cwd, NAME, "bin/quorate"), `#!/bin/sh\n${program}\n`, { mode: 0o755 });
    execFileSync("sh", ["-ec", `tar czf ${NAME}.tar.gz ${NAME}; sha256sum *.gz >SHA256SUMS`], { cwd });
    change(join(cwd, `${NAME}.tar.gz`));
  }

  /** Returns a command line that runs `command` in a mount namespace where the system has no libatomic. */
  function withLibatomicHidden(command: string): string {
    const layers = mkdtempSync(join(scratch, "layers-"));
    const script = `mount -t tmpfs tmpfs "${layers}"
      for library in ${libatomicPaths().join(" ")}; do
        [ -e $library ] || continue
        directory=$(dirname $library) layer=$(mktemp -d -p "${layers}")
        mkdir $layer/upper $layer/work
        mount -t overlay overlay -o lowerdir=$directory,upperdir=$layer/upper,workdir=$layer/work $directory
        rm $library
      done
      exec "$@"`;
    return `unshare --mount sh -ec '${script}' sh ${command}`;
  }

  describe("as the deploy guide uses it", () => {
    const users: Record<string, User> = {};
    const run = (machine: string, command: string, output = "") => users[machine]!.run(command, output, machine);

    it("gives three users without root a cluster", async () => {
      const lines = /^```sh\n(curl .*install\.sh.*?)\n```$/ms.exec(GUIDE)![1]!.split("\n");
      for (const machine of ["machine-1", "machine-2", "machine-3"]) {
        const user = new User();
        users[machine] = user;
        await run(machine, lines.join("\n"), `Installed Quorate ${VERSION}...\nquorate ${VERSION}`);
        user.profile = lines.filter((line) => line.startsWith("export ")).join("; ");
      }
      for (const step of stepsOf(GUIDE)) {
        if (step.kind !== "command" || step.machine === undefined) continue;
        await take({ ...step, text: users[step.machine]!.typing(step.text) }, terminal);
      }
      await run("machine-3", "quorate get greeting", "hello");
    });

    it("upgrades beside a running member, which goes on with its own files", async () => {
      const user = users["machine-2"]!;
      const later = join(site, "later");
      cpSync(join(site, "release"), later, { recursive: true });
      // An empty gzip member at the end changes the checksum and nothing else.
      execFileSync("sh", ["-ec", `gzip </dev/null >>${NAME}.tar.gz; sha256sum *.gz >SHA256SUMS`], { cwd: later });
      const current = join(user.home, ".local/lib/quorate");
      const earlier = readlinkSync(current);
      await user.install("later", `until you restart it...${earlier}`);
      assert.notEqual(readlinkSync(current), earlier);
      assert.ok(existsSync(join(current, "..", earlier, "lib/node")));
      await run("machine-2", "quorate ctl user add ann:secret && quorate ctl snapshot save saved.db", "saved.db");
      await user.install("release", "Installed");
      assert.equal(readlinkSync(current), earlier, "the earlier release's script rolls back");
    });

    it("gives a cluster that survives the loss of its first member", async () => {
      await terminal.run("kill -KILL $(ip netns pids machine-1)", []);
      await until("the others accept a write", () =>
        run("machine-2", "quorate put after loss", "OK").then(
          () => true,
          () => false,
        ),
      );
      await run("machine-3", "quorate get greeting && quorate get after", "hello...loss");
    });
  });

  it("is undone by the reference's command", async () => {
    const user = new User();
    await user.install("release", "Installed");
    await user.run(/^rm -r ~.*/m.exec(readFileSync(join(ROOT, "docs/reference/deployment.md"), "utf8"))![0]);
    assert.deepEqual(user.installed(), []);
  });

  it("installs for root where the systemd unit expects it, with wget, and leaves etcd's commands alone", async () => {
    const root = new User({ id: 0, downloader: "wget" });
    await root.run(
      "echo etcd >/usr/local/bin/etcd; umask 077; wget -qO- $RELEASE/install.sh | sh -s -- --from $RELEASE/",
    );
    const checks = "quorate version; /opt/quorate/bin/etcdctl version; cat /usr/local/bin/etcd; echo /usr/local/bin/*";
    await new User().run(checks, `quorate ${VERSION}...etcdctl...\netcd\n/usr/local/bin/etcd /usr/local/bin/quorate\n`);
    await terminal.run("rm /usr/local/bin/etcd /usr/local/bin/quorate", []);
  });

  it("needs no more than BusyBox's commands", { skip: withoutTools("busybox") }, async () => {
    serveSmall("for-busybox", "echo installed by BusyBox");
    const user = new User({ downloader: "busybox" });
    for (const name of [...COMMANDS, "wget"]) user.replace(name, `exec busybox ${name} "$@"`);
    await user.run(
      `wget -qO- $RELEASE/install.sh | sh -s -- --from ${SERVER}/for-busybox; .local/bin/quorate`,
      "by BusyBox",
    );
  });

  it("runs twice at once, and again without a download", async () => {
    serveSmall("small", "echo small");
    const user = new User();
    const install = `sh ${site}/release/install.sh --from=${SERVER}/small`;
    await user.run(`${install} & ${install}; wait $!; .local/bin/quorate`, "export PATH=...small\n");
    rmSync(join(site, "small", `${NAME}.tar.gz`));
    user.replace("quorate", "");
    await user.install("small", "Installed...Your PATH leads to");
    assert.match(user.installed().join(" "), /^quorate quorate quorate-[\d.]+-\w{8}$/);
  });

  it("installs under a relative --prefix, from the address that the release gave it", async () => {
    const user = new User();
    serveSmall(`repository/releases/download/v${VERSION}`, "echo default");
    writeFileSync(join(user.home, "install.sh"), installScript(VERSION, `${SERVER}/repository`));
    await user.run("sh install.sh --prefix tools; cd /; ~/tools/bin/quorate", "default\n");
    writeFileSync(join(user.home, "install.sh"), installScript(VERSION, null));
    await user.run("! sh install.sh", "--from URL");
  });

  it("keeps the installed version if the new one is corrupt, missing, interrupted or does not run", async () => {
    const user = new User();
    serveSmall("good", "echo good");
    await user.install("good", "Installed");
    serveSmall("corrupt", "echo corrupt", (archive) => appendFileSync(archive, "\0"));
    await user.isRefused("corrupt", "does not match its checksum");
    serveSmall("missing", "echo missing", rmSync);
    await user.isRefused("missing", `cannot download ${SERVER}/missing/${NAME}.tar.gz`);
    writeFileSync(join(site, "missing/SHA256SUMS"), "<html>Sign in</html>\n");
    await user.isRefused("missing", `does not list ${NAME}.tar.gz`);
    serveSmall("broken", "exit 1");
    await user.isRefused("broken", "does not run here");
    serveSmall("interrupted", "kill -TERM $PPID");
    await user.isRefused("interrupted", "Downloading");
    await user.run(".local/bin/quorate", "good");
  });

  it("names the package of a missing libatomic, and keeps the installed version", async () => {
    const user = new User();
    const install = `sh ${site}/release/install.sh --from ${SERVER}/release`;
    const isRefused = async (command: string): Promise<void> => {
      const held = user.installed();
      await assert.rejects(
        terminal.run(withLibatomicHidden(user.typing(command)), [], "machine-4"),
        /ended with 1:.*Install the package libatomic1 \(Debian.*\) or libatomic \(RHEL/s,
      );
      assert.deepEqual(user.installed(), held);
    };

    serveSmall("earlier", "echo earlier");
    await user.install("earlier", "Installed");
    await isRefused(install);
    await user.run(".local/bin/quorate", "earlier");

    await user.install("release", "Installed");
    await isRefused(".local/bin/quorate version");

    // After a rollback, the release is unpacked already.
    await user.install("earlier", "Installed");
    await isRefused(install);
    await user.run(".local/bin/quorate", "earlier");
  });

  it("accepts a libatomic that the loader finds in an unusual place", async () => {
    const user = new User();
    copyFileSync(libatomicPaths()[0]!, join(user.home, "libatomic.so.1"));
    user.profile = 'export LD_LIBRARY_PATH="$HOME"';
    const command = user.typing(`sh ${site}/release/install.sh --from ${SERVER}/release; .local/bin/quorate version`);
    await terminal.run(withLibatomicHidden(command), [`Installed...quorate ${VERSION}`], "machine-4");
  });

  it("replaces no file that it did not install, and says where it cannot write", async () => {
    for (const taken of [".local/bin/quorate", ".local/lib/quorate"]) {
      const user = new User();
      await user.run(`mkdir -p .local/bin .local/lib; echo other >${taken}`);
      await user.isRefused("release", `${taken} was not installed by this script`);
    }
    await new User().isRefused("release", `cannot write to ${site}/lib`, `--prefix ${site}`);
  });

  it("picks the machine's archive, and refuses the machines that have none", async () => {
    const uname = (system: string, machine: string) => `[ $1 = -s ] && echo ${system} || echo ${machine}`;
    const [other, otherArch] = process.arch === "x64" ? ["aarch64", "arm64"] : ["x86_64", "x64"];
    const machines: readonly [reason: string, commands: Record<string, string>][] = [
      [`does not list quorate-${VERSION}-linux-${otherArch}.tar.gz`, { uname: uname("Linux", other) }],
      ["no archive for macOS", { uname: uname("Darwin", "arm64") }],
      ["use WSL 2", { uname: uname("MINGW64_NT-10.0", "x86_64") }],
      ["this machine is armv7l", { uname: uname("Linux", "armv7l") }],
      ["has musl", { getconf: "exit 1", ldd: "echo 'musl libc (x86_64)' >&2; exit 1" }],
      ["2.28 or newer, and this machine has glibc 2.27", { getconf: "echo glibc 2.27" }],
      ["2.28 or newer, and this machine has glibc 2.17", { getconf: "echo glibc 2.17" }],
    ];
    for (const [reason, commands] of machines) {
      const user = new User();
      for (const [name, script] of Object.entries(commands)) user.replace(name, script);
      await user.isRefused("release", reason);
    }
    await new User({ downloader: "ls" }).isRefused("release", "curl or wget is needed");
  });

  it("runs nothing if its download is cut off, wherever that happens", () => {
    const script = installScript(VERSION, null).trimEnd();
    for (let length = script.length - 1; length > 0; length -= length > script.length - 20 ? 1 : 17) {
      const { stderr } = spawnSync("sh", ["-x"], { input: script.slice(0, length), encoding: "utf8" });
      assert.doesNotMatch(stderr, /^\+ /m, `after ${length} bytes`);
    }
  });
});
