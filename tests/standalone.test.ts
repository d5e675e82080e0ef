/** The archive for machines without Node (packaging/standalone.ts), unpacked elsewhere and run with nothing else on PATH. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  globSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, before, describe, it } from "node:test";
import { Etcd3 } from "etcd3";
import { storeFlags } from "../examples/kubernetes/flags.ts";
import { layOut, pack, standaloneName } from "../packaging/standalone.ts";
import { ServerProcess } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { assertSymbolVersions } from "./harness/symbol-versions.ts";

const isPossible = process.platform === "linux" && (process.arch === "x64" || process.arch === "arm64");

describe("the standalone archive", { skip: !isPossible || without("tar"), timeout: 600_000 }, () => {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-standalone-"));
  const arch = process.arch === "arm64" ? "arm64" : "x64";
  const folder = join(scratch, "else where", standaloneName(arch));
  /** A PATH directory with the script's tools, but no Node. */
  const path = join(scratch, "path");
  after(() => rmSync(scratch, { recursive: true, force: true }));

  before(async () => {
    execFileSync(process.execPath, [join(import.meta.dirname, "../build/build.js")]);
    const made = join(scratch, standaloneName(arch));
    layOut(arch, made);
    await pack(made, join(scratch, "archive.tar.gz"), 0);
    mkdirSync(join(scratch, "else where"));
    execFileSync("tar", ["xzf", join(scratch, "archive.tar.gz"), "-C", join(scratch, "else where")]);
    rmSync(made, { recursive: true });
    mkdirSync(path);
    const readlink = execFileSync("sh", ["-c", "command -v readlink"], { encoding: "utf8" }).trim();
    symlinkSync(readlink, join(path, "readlink"));
  });

  function run(program: string, ...args: readonly string[]): { status: number | null; stdout: string; stderr: string } {
    return spawnSync(program, args, { cwd: "/", env: { PATH: path }, encoding: "utf8" });
  }

  it("serves under the name etcd, through a link, until SIGTERM", async () => {
    symlinkSync(join(folder, "bin/etcd"), join(path, "etcd"));
    const server = await ServerProcess.etcd({ program: "etcd", environment: { PATH: path } });
    const client = new Etcd3({ hosts: server.endpoint });
    try {
      await client.put("greeting").value("hello");
      assert.equal(await client.get("greeting").string(), "hello");
      assert.equal(readFileSync(`/proc/${server.pid}/comm`, "utf8"), "etcd\n", "pkill and killall find it");
      assert.equal(await server.kill("SIGTERM"), "SIGTERM");
    } finally {
      client.close();
      await server.dispose();
    }
  });

  it("answers as etcd and etcdutl do when scripts ask for versions", () => {
    assert.match(run(join(folder, "bin/etcd"), "--version").stdout, /^etcd Version: 3\.\d+\.\d+\n/);
    assert.match(run(join(folder, "bin/etcdutl"), "version").stdout, /^etcdutl version: 3\.\d+\.\d+\n/);
    assert.match(run(join(folder, "bin/quorate"), "version").stdout, /^quorate \d/);
  });

  it("runs etcdctl whichever CAs Node is told to use", () => {
    for (const choice of [{}, { NODE_USE_SYSTEM_CA: "1" }, { NODE_OPTIONS: "--use-bundled-ca" }]) {
      const env = { PATH: path, ...choice };
      assert.match(String(execFileSync(join(folder, "bin/etcdctl"), ["version"], { env })), /^etcdctl version: 3/);
    }
  });

  it("needs the C library that the release demands, and no older one would do", { skip: without("objdump") }, () => {
    assertSymbolVersions(folder);
  });

  it("has an SBOM that lists its Node, the bundled packages, and exactly the installed ones", () => {
    const read = (...names: string[]) => JSON.parse(readFileSync(join(folder, ...names), "utf8"));
    const components: {
      name: string;
      version: string;
      hashes: { content: string }[];
      properties: { value: string }[];
    }[] = read("sbom.cdx.json").components;
    const delivered = (how: string): string[] =>
      components.filter(({ properties }) => properties.some(({ value }) => value === how)).map(({ name }) => name);
    const modules = globSync(["[^@]*/package.json", "@*/*/package.json"], { cwd: join(folder, "lib/node_modules") });
    assert.deepEqual(delivered("installed").sort(), ["node", ...modules.map(dirname)].sort());
    assert.ok(delivered("bundled").includes("@aws-sdk/client-s3"));
    const node = components.find(({ name }) => name === "node")!;
    assert.equal(run(join(folder, "lib/node"), "--version").stdout, `v${node.version}\n`);
    const binary = readFileSync(join(folder, "lib/node"));
    assert.equal(node.hashes[0]!.content, createHash("sha256").update(binary).digest("hex"));
  });

  describe("as the image lays it out", () => {
    const packaging = join(import.meta.dirname, "../packaging");
    /** Replaces /var/lib and /opt, where this machine may have real etcd data. */
    const volumes = join(scratch, "volumes");

    /** Runs the entry point with --print-config. `variables` are the container's environment variables. */
    function enter(words: readonly string[], variables: NodeJS.ProcessEnv): ReturnType<typeof run> {
      const [program, ...args] = words;
      return spawnSync(join(scratch, "image", program!), [...args, "--print-config"], {
        cwd: join(volumes, "quorate"),
        // A new volume has no compiled code, and only a member that serves saves the server's.
        env: { PATH: process.env.PATH, NODE_COMPILE_CACHE: process.env.NODE_COMPILE_CACHE, ...variables },
        encoding: "utf8",
      });
    }

    /** Returns a member's effective settings by flag name. */
    function settings(words: readonly string[], variables: NodeJS.ProcessEnv = {}): Map<string, string> {
      const { status, stdout, stderr } = enter(words, variables);
      assert.equal(status, 0, stderr);
      return new Map(
        [...stdout.matchAll(/^([\w-]+): "?(.*?)"?(?: #.*)?$/gm)].map(([, name, value]) => [name!, value!]),
      );
    }

    before(() => {
      const script = readFileSync(join(packaging, "container.sh"), "utf8");
      writeFileSync(join(folder, "container.sh"), script.replaceAll(/\/var\/lib|\/opt(?=\/bitnami)/g, volumes), {
        mode: 0o755,
      });
      mkdirSync(join(volumes, "quorate"), { recursive: true });
      mkdirSync(join(scratch, "image"));
      for (const name of ["quorate", "etcd"]) symlinkSync(join(folder, "container.sh"), join(scratch, "image", name));
    });

    it("listens to other machines and keeps its data in the volume, unless told otherwise", () => {
      const own = settings(["quorate", "serve"]);
      assert.equal(own.get("listen-client-urls"), "http://0.0.0.0:2379");
      assert.equal(own.get("listen-metrics-urls"), "http://127.0.0.1:2381");
      assert.equal(own.get("data-dir"), join(volumes, "quorate/data"));
      assert.equal(settings(["etcd", "-data-dir", "/etcd"]).get("data-dir"), "/etcd");
      assert.equal(settings(["quorate", "serve"], { ETCD_DATA_DIR: "/etcd" }).get("data-dir"), "/etcd");
    });

    it("opens no port without certificates to other machines for a member that has --address", () => {
      for (const own of [
        settings(["quorate", "serve", "--address=10.0.0.1"]),
        settings(["quorate", "serve"], { ETCD_ADDRESS: "10.0.0.1" }),
      ]) {
        assert.doesNotMatch([...own.values()].join(), /http:\/\/0\.0\.0\.0/);
        assert.notEqual(own.get("advertise-client-urls"), "http://127.0.0.1:2379");
        assert.equal(own.get("data-dir"), join(volumes, "quorate/data"));
      }
    });

    it("listens to other machines although a script has its endpoint in ETCD_ADDRESS", () => {
      const own = settings(["quorate", "serve"], { ETCD_ADDRESS: "etcd:2379" });
      assert.equal(own.get("listen-client-urls"), "http://0.0.0.0:2379");
    });

    it("opens no port for an ETCD_ADDRESS with a prefix length, unless the member has run that way", () => {
      const variables = { ETCD_ADDRESS: "10.0.0.1/24", ETCD_DATA_DIR: join(volumes, "prefix") };
      assert.match(String(enter(["quorate", "serve"], variables).stderr), /takes no prefix length: set it to 10.0.0.1/);
      mkdirSync(join(volumes, "prefix/member"), { recursive: true });
      assert.equal(settings(["quorate", "serve"], variables).get("listen-client-urls"), "http://0.0.0.0:2379");
      const { ETCD_DATA_DIR, ...address } = variables;
      for (const flags of [["--data-dir", ETCD_DATA_DIR], ["-listen-peer-urls=http://localhost:2380"]]) {
        assert.equal(settings(["etcd", ...flags], address).get("listen-client-urls"), "http://0.0.0.0:2379");
      }
    });

    it("starts no new member with the peer port in ETCD_ADDRESS", () => {
      const variables = { ETCD_ADDRESS: "10.0.0.1:2380", ETCD_DATA_DIR: join(volumes, "port") };
      assert.match(String(enter(["quorate", "serve"], variables).stderr), /no port or scheme: set it to 10.0.0.1/);
    });

    it("uses the data path of etcd's image if a volume is mounted there", () => {
      mkdirSync(join(volumes, "etcd"));
      try {
        // The member's own default applies: NAME.etcd in its working directory.
        assert.equal(settings(["etcd", "--name", "s1"]).get("data-dir"), undefined);
        writeFileSync(join(volumes, "etcd/etcd.yml"), "name: s2\n");
        assert.equal(settings(["etcd", "--config-file=etcd.yml"]).get("name"), "s2", "paths are those of that folder");
      } finally {
        rmSync(join(volumes, "etcd"), { recursive: true });
      }
    });

    it("keeps compiled code in the volume, but not behind a link that another user may have made", () => {
      const cache = join(volumes, "quorate/compile-cache");
      const unset = { NODE_COMPILE_CACHE: undefined };
      settings(["quorate", "serve"], unset);
      assert.equal(statSync(cache).mode & 0o777, 0o700);
      assert.notDeepEqual(readdirSync(cache), []);
      rmSync(cache, { recursive: true });
      mkdirSync(join(volumes, "elsewhere"));
      symlinkSync(join(volumes, "elsewhere"), cache);
      settings(["quorate", "serve"], unset);
      assert.deepEqual(readdirSync(cache), []);
    });

    it("opens no unrequested ports, so that several members can share one network", () => {
      const one = settings(["etcd", "--listen-client-urls=http://0.0.0.0:12379"]);
      assert.notEqual(one.get("listen-metrics-urls"), "http://127.0.0.1:2381");
    });

    it("accepts kubeadm's flags, and the settings in the Compose files of Milvus and APISIX", () => {
      assert.equal(settings(["etcd", ...storeFlags("/pki", "/data", 2379)]).get("data-dir"), "/data");
      const milvus = ["-advertise-client-urls=http://etcd:2379", "-listen-client-urls", "http://0.0.0.0:2379"];
      const tuning = { ETCD_AUTO_COMPACTION_MODE: "revision", ETCD_SNAPSHOT_COUNT: "50000" };
      assert.equal(settings(["etcd", ...milvus], tuning).get("advertise-client-urls"), "http://etcd:2379");
      const apisix = {
        ETCD_ENABLE_V2: "true",
        ALLOW_NONE_AUTHENTICATION: "yes",
        ETCD_LISTEN_CLIENT_URLS: "http://[::]:2379",
      };
      assert.equal(settings(["quorate", "serve"], apisix).get("listen-client-urls"), "http://[::]:2379");
    });

    it("stops at each setting of Bitnami's image that asks for protection and would be ignored", () => {
      const refuses = (variables: Record<string, string>, reason: RegExp): void => {
        const { status, stderr } = enter(["quorate", "serve"], variables);
        assert.equal(status, 1, JSON.stringify(variables));
        assert.match(stderr, reason);
      };
      refuses({ ALLOW_NONE_AUTHENTICATION: "no" }, /ETCD_ROOT_PASSWORD is empty/);
      refuses({ ETCD_ROOT_PASSWORD: "" }, /ETCD_ROOT_PASSWORD is empty/);
      refuses({ ETCD_ROOT_PASSWORD_FILE: join(volumes, "missing") }, /cannot be read/);
      refuses({ ETCD_CONF_FILE: "/etcd.yaml" }, /Set ETCD_CONFIG_FILE=\/etcd.yaml /);
      assert.equal(enter(["etcd", "--name", "h"], { ETCD_CONF_FILE: "/etcd.yaml" }).status, 1);
      refuses({ ETCD_CFG_CLIENT_CERT_AUTH: "true" }, /into ETCD_CLIENT_CERT_AUTH instead/);
      refuses({ ETCD_CERT_FILE_FILE: "/secret" }, /into ETCD_CERT_FILE instead/);
      refuses({ ETCD_LISTEN_CLIENT_URLS_FILE: "/urls" }, /into ETCD_LISTEN_CLIENT_URLS instead/);
      refuses({ ETCD_AUTO_TLS: "true" }, /http:\/\/0.0.0.0:2379 has no TLS/);
      settings(["quorate", "serve"], { ALLOW_NONE_AUTHENTICATION: "no", ETCD_ROOT_PASSWORD: "secret" });
      settings(["quorate", "serve"], { ALLOW_NONE_AUTHENTICATION: "True", ETCD_ROOT_PASSWORD: "" });
      mkdirSync(join(volumes, "bitnami/etcd/conf"), { recursive: true });
      try {
        for (const name of ["etcd.conf.yml", "etcd.yaml"]) {
          const file = join(volumes, "bitnami/etcd/conf", name);
          writeFileSync(file, "name: mounted\n");
          refuses({}, new RegExp(`Set ETCD_CONFIG_FILE=${file} `));
          assert.equal(settings(["quorate", "serve"], { ETCD_CONFIG_FILE: file }).get("name"), "mounted");
        }
      } finally {
        rmSync(join(volumes, "bitnami"), { recursive: true });
      }
    });

    it("checks a member's liveness, however its listen address was configured", async () => {
      const server = await ServerProcess.quorate();
      const check = (): number | null => {
        return spawnSync(process.execPath, [join(packaging, "health.ts"), String(server.pid)]).status;
      };
      try {
        assert.equal(check(), 0);
        server.pause();
        assert.equal(check(), 1);
      } finally {
        await server.dispose();
      }
      assert.equal(check(), 1);
    });
  });

  it("says what is missing on a machine with another C library", () => {
    const script = join(folder, "bin/elsewhere");
    const text = readFileSync(join(folder, "bin/quorate"), "utf8");
    writeFileSync(script, text.replaceAll(/\/lib\S*\/ld-linux-[\w.-]+\.so\.\d/g, "/lib/ld-missing.so"), {
      mode: 0o755,
    });
    const { status, stderr } = run(script, "version");
    assert.equal(status, 1);
    assert.match(stderr, /^quorate: this build is for .* has no \/lib\/ld-missing\.so\..*\n$/);
  });
});
