/** The release's container image, under runc and as the Docker guide has a new user run it. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import {
  chmodSync,
  chownSync,
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { homedir, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, describe, it } from "node:test";
import { Etcd3 } from "etcd3";
import { NamespacedNetwork } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { artifact, CACHE, ROOT, serveDirectory, VERSION, withoutTools } from "./harness.ts";
import { PodmanMachine } from "./podman.ts";
import { Container, type ContainerOptions, imageArchive, KUBEADM_TAG, unpackedImage, withoutRunc } from "./runc.ts";

const READY = /ready to serve client requests/;
const MIB = 2 ** 20;
const GUIDE = readFileSync(join(ROOT, "docs/guides/docker.md"), "utf8");

describe("the image", { skip: withoutRunc(), timeout: 1_200_000 }, () => {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-image-test-"));
  after(() => rmSync(scratch, { recursive: true, force: true }));

  /** Returns a new directory with the permissions that an engine gives to a volume at the image's own path, or at another. */
  function volume(mode: 0o1777 | 0o755): string {
    const directory = mkdtempSync(join(scratch, "volume-"));
    chmodSync(directory, mode);
    return directory;
  }

  it("has both architectures under the plain version and under kubeadm's tag", () => {
    for (const tag of [VERSION, KUBEADM_TAG]) {
      const { manifests } = JSON.parse(run("skopeo", "inspect", "--raw", `oci:${unpackedImage().layout}:${tag}`));
      assert.deepEqual(
        manifests.map(({ platform }: { platform: object }) => platform),
        ["amd64", "arm64"].map((architecture) => ({ architecture, os: "linux" })),
      );
    }
    assert.ok(GUIDE.includes(`\`${KUBEADM_TAG}\``));
  });

  it("names the release's archive that has the source of BusyBox, glibc and GCC's libraries", () => {
    const notice = readFileSync(join(unpackedImage().root, "usr/share/doc/quorate/SOURCES"), "utf8");
    const archive = join(artifact("image-source"), /quorate-[^/]*\.tar\.gz/.exec(notice)![0]);
    const files = execFileSync("tar", ["--list", "--file", archive], { encoding: "utf8" });
    for (const name of ["busybox", "glibc", "gcc-\\d+"]) {
      assert.match(notice, new RegExp(`^  ${name} \\d`, "m"));
      for (const kind of ["dsc", "orig.tar", "debian.tar"]) assert.match(files, new RegExp(`/${name}_.*\\.${kind}`));
    }
  });

  it("has a license for each Debian package, no broken link, and no set-ID file", () => {
    const { root } = unpackedImage();
    const packages = globSync("*", { cwd: join(root, "var/lib/dpkg/status.d") });
    assert.ok(packages.includes("libc6"));
    for (const name of packages) assert.ok(existsSync(join(root, "usr/share/doc", name, "copyright")), name);
    assert.match(readFileSync(join(root, "etc/os-release"), "utf8"), /^ID=debian$/m);
    assert.equal(run("chroot", root, "find", "/", "-type", "l", "!", "-exec", "test", "-e", "{}", ";", "-print"), "");
    assert.equal(run("find", root, "-perm", "/6000"), "");
  });

  it("has all that its arm64 programs load", { skip: withoutTools("qemu-aarch64-static") }, () => {
    const root = join(scratch, "arm64/rootfs");
    run("umoci", "unpack", "--image", `${unpackedImage().layout}:${VERSION}-arm64`, dirname(root));
    run("sh", "-c", 'cp "$(command -v qemu-aarch64-static)" "$0/qemu"', root);
    const script = 'require("node:ffi").dlopen(null, { getpid: { return: "int32" } }).functions.getpid(); process.arch';
    assert.equal(run("chroot", root, "/qemu", "/opt/quorate/lib/node", "--print", script), "arm64\n");
    assert.equal(run("chroot", root, "/qemu", "/bin/sh", "-c", "echo yes"), "yes\n");
  });

  for (const user of [0, 2379]) {
    it(`serves as user ${user} on a read-only root, and finds its data and compiled code at the next start`, async () => {
      const data = volume(0o1777);
      const options = { user, isReadOnly: true, mounts: { "/var/lib/quorate": data } };
      await using first = await serving(options);
      assert.equal(await sh(first, "id -u; pidof quorate; etcdctl put a b"), `${user}\n1\nOK\n`);
      assert.match((await first.exec(["touch", "/tmp/a"])).stderr, /Read-only file system/);
      assert.equal((await first.exec(healthCheck())).status, 0);
      await sh(first, "etcdctl snapshot save a.db && etcdutl snapshot restore a.db --data-dir restored");
      for (const command of ["etcdctl lock", "quorate ctl lock"])
        assert.equal(await sh(first, `env a.b=c ${command} name -- env | grep '^a.b='`), "a.b=c\n");
      await until("the compiled code is saved", () => globSync("compile-cache/server-*", { cwd: data }).length > 0);
      assert.equal(globSync("compile-cache/ctl-*", { cwd: data }).length, 1);
      assert.equal(await first.stop(), 0);
      assert.doesNotMatch(first.log, /^(?!\{"level":"(info|warn)")./m);

      await using second = await serving(options);
      assert.equal(await sh(second, "etcdctl get a"), "a\nb\n");
    });
  }

  it("does not run compiled code from a directory of another user", async () => {
    const data = volume(0o1777);
    mkdirSync(join(data, "compile-cache"));
    chownSync(join(data, "compile-cache"), 1000, 1000);
    await using member = await serving({ mounts: { "/var/lib/quorate": data } });
    assert.doesNotMatch(await sh(member, "cat /proc/1/environ"), /NODE_COMPILE_CACHE/);
  });

  it("accepts the volume itself as the data directory", async () => {
    await using member = await serving({ args: ["/usr/local/bin/etcd", "--data-dir=/var/lib/quorate"] });
    assert.equal(await sh(member, "etcdctl put a b"), "OK\n");
  });

  it("fails its health check without a member", async () => {
    await using container = new Container({ args: healthCheck() });
    assert.equal(await container.exited, 1);
    assert.equal(container.log, "no member listens\n");
  });

  it("sees a memory limit, and stays within it while it stores, lists and backs up more than that", async () => {
    const [limit, value, count] = [256 * MIB, Buffer.alloc(MIB / 4, "v"), 1280];
    using network = ownNetwork();
    const host = await network.addHost();
    await using member = await serving({ user: 2379, isReadOnly: true, memoryBytes: limit, network: host.namespace });
    const metrics = await (await fetch(`http://${host.address}:2379/metrics`)).text();
    assert.equal(Number(/^quorate_memory_limit_bytes (.*)/m.exec(metrics)?.[1]), limit);

    // The client's circuit breaker would open at the requests that the member rejects.
    const direct = { execute: (call: (context: object) => unknown) => call({}) } as never;
    const client = new Etcd3({ hosts: `${host.address}:2379`, faultHandling: { host: () => direct, global: direct } });
    try {
      let next = 0;
      const write = async (): Promise<void> => {
        for (let key = next++; key < count; key = next++) {
          await until("a write is admitted", () => client.put(`key/${key}`).value(value).exec().catch(ifOverloaded));
          if (key % 32 === 0) await client.getAll().prefix("key/").limit(15).exec().catch(ifOverloaded);
        }
      };
      await Promise.all(Array.from({ length: 128 }, write)).catch((error) => assert.fail(`${error}\n${member.log}`));
      assert.equal(await client.getAll().prefix("key/").count(), count);
    } finally {
      client.close();
    }
    await sh(member, "etcdctl snapshot save a.db");
    assert.match(
      await sh(member, "cd /sys/fs/cgroup; cat memory.events || cat memory/memory.oom_control"),
      /^oom_kill 0$/m,
    );
    assert.equal(await member.stop(), 0);
  });

  describe("in the Compose file of", () => {
    const ENDPOINT_HEALTH = ["etcdctl", "endpoint", "health"];

    /** Runs the service `etcd`, replaces its container, and checks its health and that its data is in `dataDirectory`. */
    async function tryService(options: ContainerOptions, mountPoint: string, dataDirectory: string): Promise<void> {
      using network = ownNetwork();
      const { namespace, address } = await network.addHost();
      const data = volume(0o755);
      const service = { ...options, network: namespace, hosts: { etcd: address }, mounts: { [mountPoint]: data } };
      const call = async (method: string, body: object) =>
        (await fetch(`http://${address}:2379/v3/kv/${method}`, { method: "POST", body: JSON.stringify(body) })).text();
      await using first = await serving(service);
      for (const check of [ENDPOINT_HEALTH, healthCheck()]) assert.equal((await first.exec(check)).status, 0);
      await call("put", { key: btoa("a"), value: btoa("kept") });
      await first.stop();
      assert.ok(existsSync(join(data, dataDirectory, "member/wal")));
      await using _second = await serving(service);
      assert.ok((await call("range", { key: btoa("a") })).includes(btoa("kept")));
    }

    it("Milvus is healthy, and keeps its data", () => {
      const command =
        "etcd -advertise-client-urls=http://etcd:2379 -listen-client-urls http://0.0.0.0:2379 --data-dir /etcd";
      const env = {
        ETCD_AUTO_COMPACTION_MODE: "revision",
        ETCD_AUTO_COMPACTION_RETENTION: "1000",
        ETCD_QUOTA_BACKEND_BYTES: "4294967296",
        ETCD_SNAPSHOT_COUNT: "50000",
      };
      return tryService({ args: command.split(" "), env }, "/etcd", ".");
    });

    it("APISIX is healthy, and keeps its data", () => {
      const env = {
        ETCD_ENABLE_V2: "true",
        ALLOW_NONE_AUTHENTICATION: "yes",
        ETCD_ADVERTISE_CLIENT_URLS: "http://etcd:2379",
        ETCD_LISTEN_CLIENT_URLS: "http://0.0.0.0:2379",
      };
      return tryService({ env }, "/bitnami/etcd", "data");
    });

    it("Bitnami is healthy, and keeps its data", () =>
      tryService({ env: { ALLOW_NONE_AUTHENTICATION: "yes" } }, "/bitnami/etcd", "data"));

    it("Bitnami with a root password is healthy, and serves only root", async () => {
      await using member = await serving({ env: { ETCD_ROOT_PASSWORD: "secret" } });
      for (const check of [[...ENDPOINT_HEALTH, "--user=root:secret"], healthCheck()]) {
        assert.equal((await member.exec(check)).status, 0);
      }
      assert.match((await member.exec(["etcdctl", "get", "a"])).stderr, /user name is empty/);
    });

    it("Bitnami stops at a setting that would be ignored", async () => {
      await using member = new Container({ env: { ETCD_CFG_CLIENT_CERT_AUTH: "true" } });
      assert.equal(await member.exited, 1);
      assert.match(member.log, /^quorate: cannot start: .* into ETCD_CLIENT_CERT_AUTH instead.\n$/);
    });

    it("Bitnami's cluster finds its members by name, and survives the loss of one", async () => {
      using network = ownNetwork();
      await using containers = new AsyncDisposableStack();
      const names = ["etcd1", "etcd2", "etcd3"];
      const machines = await Promise.all(names.map(() => network.addHost()));
      const hosts = Object.fromEntries(names.map((name, i) => [name, machines[i]!.address]));
      const members = names.map((name, i) => {
        const env = {
          ALLOW_NONE_AUTHENTICATION: "yes",
          ETCD_NAME: name,
          ETCD_INITIAL_ADVERTISE_PEER_URLS: `http://${name}:2380`,
          ETCD_LISTEN_PEER_URLS: "http://0.0.0.0:2380",
          ETCD_LISTEN_CLIENT_URLS: "http://0.0.0.0:2379",
          ETCD_ADVERTISE_CLIENT_URLS: `http://${name}:2379`,
          ETCD_INITIAL_CLUSTER_TOKEN: "etcd-cluster",
          ETCD_INITIAL_CLUSTER: names.map((each) => `${each}=http://${each}:2380`).join(),
          ETCD_INITIAL_CLUSTER_STATE: "new",
        };
        return containers.use(new Container({ env, hosts, network: machines[i]!.namespace }));
      });
      for (const member of members) await member.untilLogged(READY);
      const succeeds = (i: number, args: string[]) =>
        until(args.join(" "), async () => (await members[i]!.exec(args)).status === 0);
      await succeeds(0, [...ENDPOINT_HEALTH, "--cluster"]);
      await members[0]!.stop("SIGKILL");
      await succeeds(1, ["etcdctl", "put", "a", "b"]);
      assert.equal(await sh(members[2]!, "etcdctl get a"), "a\nb\n");
    });
  });

  describe("by the Docker guide", () => {
    const blocks = [...GUIDE.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, text]) => text!);
    const [load, single, compose, first, invite, joining, status, push, ...untested] = blocks;
    assert.deepEqual(untested, []);

    it("gives one member, and three that survive the loss of one", {
      skip: withoutTools("podman", "podman-compose"),
    }, async () => {
      using network = ownNetwork();
      using stack = new DisposableStack();
      const server = await serveDirectory(dirname(imageArchive()), { host: network.ownAddress });
      stack.defer(server.close);
      const hosts = await Promise.all([1, 2, 3].map(() => network.addHost()));
      const machines = hosts.map(({ namespace }) => stack.use(new PodmanMachine(namespace)));
      const [a, b, c] = machines as [PodmanMachine, PodmanMachine, PodmanMachine];
      const untilPrints = (machine: PodmanMachine, command: string, pattern: RegExp) =>
        until(`${command} prints ${pattern}`, async () =>
          pattern.test(await machine.type(`${command.trim()} 2>&1 || true`)),
        );
      for (const machine of machines) {
        machine.variables.RELEASE = server.url;
        const commands = process.arch === "arm64" ? load!.replace("amd64", "arm64") : load!;
        machine.variables.IMAGE = (await machine.type(`${commands}echo "$IMAGE"`)).trim().split("\n").at(-1)!;
      }

      await a.type(single!);
      await untilPrints(a, "curl -s -m 5 http://127.0.0.1:2379/health", /"health":"true"/);
      await a.type("docker healthcheck run single; docker rm --force single");

      const files = [...GUIDE.matchAll(/^```yaml\n(.*?)^```$/gms)].map(([, text]) => text!);
      assert.equal(files.length, 2);
      for (const [file, service, size] of [
        [files[0]!, "quorate", /leads alone/],
        [files[1]!, "m1", /leads 3 voting members/],
      ] as const) {
        writeFileSync(join(a.directory, "compose.yaml"), file);
        await a.type(compose!);
        await untilPrints(a, "curl -fs -m 5 -X PUT -d kept http://127.0.0.1:2379/kv/k && echo stored", /^stored/m);
        await a.type(`docker compose down; ${compose}`);
        await untilPrints(a, "curl -s -m 5 http://127.0.0.1:2379/kv/k", /^kept/);
        await untilPrints(a, `IMAGE=$IMAGE docker compose exec -T ${service} quorate cluster status`, size);
        await a.type("docker compose down");
      }

      await a.type(first!.replace("10.0.0.1", hosts[0]!.address));
      await untilPrints(a, "docker logs quorate", READY);
      for (const machine of [b, c]) {
        await machine.type(joining!.replace("TOKEN", /q1-\S+/.exec(await a.type(invite!))![0]));
        await untilPrints(machine, "docker logs quorate", /this member votes now/);
      }
      await untilPrints(c, status!, /3 voting members; the cluster survives 1 failure/);
      await c.type("docker healthcheck run quorate");

      await untilPrints(a, "docker exec quorate etcdctl put before 1", /^OK$/m);
      await a.type("docker kill quorate; docker rm --force quorate");
      await untilPrints(b, "docker exec quorate etcdctl put after 2", /^OK$/m);
      await untilPrints(c, "docker exec quorate etcdctl get before", /^before\n1$/m);
      await a.type(first!.replace("10.0.0.1", hosts[0]!.address));
      await untilPrints(a, "docker exec quorate etcdctl get after", /^after\n2$/m);
    });

    it("gets into a registry with both architectures", { skip: withoutTools("docker-registry") }, async () => {
      using network = ownNetwork();
      const host = await network.addHost();
      const registry = `${host.address}:5000`;
      const settings = join(scratch, "registry.yml");
      const storage = { filesystem: { rootdirectory: join(scratch, "registry") } };
      writeFileSync(settings, JSON.stringify({ version: "0.1", storage, http: { addr: registry } }));
      using _server = spawn(...host.command("docker-registry", ["serve", settings]), { stdio: "ignore" });
      await until("the registry serves", () => fetch(`http://${registry}/v2/`).catch(() => null));
      const command = `${push!.trim().replace("registry.example.com", registry)} --dest-tls-verify=false`;
      execFileSync("sh", ["-c", command], { cwd: dirname(imageArchive()) });
      // skopeo may rewrite the index, but not the images in it.
      const digests = (name: string) =>
        run("skopeo", "inspect", "--raw", "--tls-verify=false", name).match(/sha256:\w+/g);
      assert.deepEqual(
        digests(`docker://${registry}/quorate:${VERSION}`),
        digests(`oci:${unpackedImage().layout}:${VERSION}`),
      );
    });
  });

  // No registry is asked for Node's image: this machine's programs stand in for it.
  it("has the files and settings that buildah makes of the Dockerfile", { skip: withoutTools("buildah") }, (t) => {
    // Unlike a checkout, which the Dockerfile copies without .git, an export tells the build its commit.
    if (run("git", "-C", ROOT, "status", "--porcelain") !== "") return t.skip("there are uncommitted changes");
    const context = volume(0o755);
    run("sh", "-c", 'git -C "$0" archive HEAD | tar x -C "$1"', ROOT, context);
    const storage = ["--root", join(scratch, "storage"), "--runroot", join(scratch, "run"), "--storage-driver=vfs"];
    const buildah = (...args: string[]): string => run("buildah", ...storage, ...args).trim();
    const standIn = buildah("from", "scratch");
    const links = ["bin", "lib", "lib64", "sbin"].map((name) => `ln -s usr/${name} ${name}`).join("; ");
    run("sh", "-ec", `cd "$0"; ${links}; mkdir -m 1777 tmp`, buildah("mount", standIn));
    const variables = Object.entries({ ...process.env, PATH: "/node:/usr/bin:/usr/sbin" })
      .filter(([name]) => /^(PATH|HOME|XDG_CACHE_HOME|NODE_EXTRA_CA_CERTS|\w+_PROXY|npm_config_registry)$/i.test(name))
      .map(([name, value]) => `--env=${name}=${value}`);
    buildah("config", ...variables, standIn);
    buildah("commit", "--rm", standIn, "docker.io/library/node:26-slim");
    const shared = ["/usr", "/etc", join(homedir(), ".npmrc")].filter(existsSync).map((path) => `${path}:${path}:ro`);
    const caches = [CACHE, join(homedir(), ".npm")].map((path) => `${path}:${path}`);
    const volumes = [...shared, ...caches, `${dirname(process.execPath)}:/node:ro`].map((each) => `--volume=${each}`);
    const flags = ["--pull-never", "--isolation=chroot", "--format=docker", "--tag=built", ...volumes];
    buildah("build", ...flags, `--file=${context}/packaging/Dockerfile`, context);

    const { root, settings } = unpackedImage();
    const { config } = JSON.parse(buildah("inspect", "--type=image", "built")).Docker;
    for (const [name, value] of Object.entries(settings)) if (name !== "Labels") assert.deepEqual(config[name], value);
    const listing = (directory: string): string[] =>
      run(
        "sh",
        "-ec",
        `cd "$0"; find . -mindepth 1 -printf '%p %M %U:%G %l\\n'; find . -type f -exec sha256sum {} +`,
        directory,
      )
        .split("\n")
        .sort();
    assert.deepEqual(listing(buildah("mount", buildah("from", "--pull-never", "built"))), listing(root));
  });
});

async function serving(options: ContainerOptions): Promise<Container> {
  const container = new Container(options);
  await container.untilLogged(/serving client traffic/);
  return container;
}

/** Runs a script in the container, and resolves with its standard output. Rejects if it fails. */
async function sh(container: Container, script: string): Promise<string> {
  const { status, stdout, stderr } = await container.exec(["sh", "-ec", script]);
  assert.equal(status, 0, `${script}: ${stderr}`);
  return stdout;
}

function healthCheck(): string[] {
  return unpackedImage().settings.Healthcheck!.Test.slice(1);
}

function ownNetwork(): NamespacedNetwork & Disposable {
  const network = new NamespacedNetwork();
  return Object.assign(network, { [Symbol.dispose]: () => network.dispose() });
}

function ifOverloaded(error: Error): null {
  if (/too many requests|UNAVAILABLE/.test(error.message)) return null;
  throw error;
}

function run(program: string, ...args: readonly string[]): string {
  return execFileSync(program, args, { encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
}
