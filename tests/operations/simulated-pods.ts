/**
 * Simulates a StatefulSet without Kubernetes. Each pod start gets its own network namespace with a new address, an
 * /etc/hosts in place of cluster DNS, and a service account for a mock API server.
 */
import { createPublicKey } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:https";
import type { AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { settingsOfFields } from "../../packages/host/src/config/embedded-options.ts";
import { BuiltInCa } from "../../packages/host/src/pki/built-in-ca.ts";
import { MachineClock } from "../../packages/host/src/system/clock.ts";
import { type Host, NamespacedNetwork } from "../harness/network.ts";
import { libraryModule, MAIN, NODE, RunningCommand, until } from "../harness/processes.ts";

export const SERVICE = "db-members.shop.svc";
export const SECRET = "a secret of the tests alone";
const TOKEN = "token-of-the-test";
const SCALE_PATH = "/apis/apps/v1/namespaces/shop/statefulsets/db/scale";
/**
 * A shell script that sets up a pod's mounts. Its arguments are the directory with the pods' files, then the command.
 */
const IN_POD = `mount --bind "$0/hosts" /etc/hosts && mount -t tmpfs tmpfs /var/run && mkdir -p /var/run/secrets/kubernetes.io &&
  ln -s "$0/account" /var/run/secrets/kubernetes.io/serviceaccount && exec "$@"`;

/** The pod with this ordinal runs an embedded member instead of `quorate serve`. */
const PROGRAM_ORDINAL = 2;
const PROGRAM = `
  const { startMember } = await import(${JSON.stringify(libraryModule("index"))});
  const options = { ...JSON.parse(process.argv[1]), joinSecret: process.env.ETCD_JOIN_SECRET, logOutputs: ["stderr"] };
  const starting = startMember(options);
  process.on("SIGTERM", async () => (await starting).close());
`;

export interface Pod {
  readonly name: string;
  readonly host: Host;
  readonly process: MemberProcess;
}

export class Pods {
  /** The replica count that the mock API server returns. Null makes it fail with 503. */
  replicas: number | null = 3;
  readonly root: string = mkdtempSync(join(tmpdir(), "quorate-pods-"));
  readonly #network = new NamespacedNetwork();
  readonly #pods = new Map<number, Pod>();
  #api: Promise<Server> | null = null;

  at(ordinal: number): Pod {
    return this.#pods.get(ordinal)!;
  }

  volumeOf(ordinal: number): string {
    return join(this.root, `db-${ordinal}`);
  }

  async start(...ordinals: number[]): Promise<void> {
    for (const ordinal of ordinals) {
      const [name, host] = [`db-${ordinal}`, await this.#network.addHost()];
      const bridge = host.address.replace(/\d+$/, "254");
      this.#api ??= this.#openApi(bridge);
      const { port } = (await this.#api).address() as AddressInfo;
      const pod = { name, host, process: new MemberProcess(name, { keptLogCharacters: 300_000 }) };
      this.#pods.set(ordinal, pod);
      const options = {
        address: `${name}.${SERVICE}`,
        join: SERVICE,
        followStatefulSet: true,
        certificateNames: ["db.shop.svc"],
        dataDir: this.volumeOf(ordinal),
        listenMetricsUrls: ["http://0.0.0.0:2381"],
        unsafeNoFsync: true,
        // A busy machine may stall for two seconds.
        electionTimeout: 3000,
        heartbeatInterval: 300,
      };
      const flags = [...settingsOfFields(options)].map(([flag, value]) => `--${flag}=${value}`);
      const isProgram = ordinal === PROGRAM_ORDINAL;
      const [program, args] = this.#inPod(
        host,
        isProgram ? ["--input-type=module", "-e", PROGRAM, JSON.stringify(options)] : [MAIN, "serve", ...flags],
      );
      const api = { KUBERNETES_SERVICE_HOST: bridge, KUBERNETES_SERVICE_PORT: String(port) };
      this.#publish([pod]);
      pod.process.launch({ program, args, environment: { ...process.env, ...api, ETCD_JOIN_SECRET: SECRET } });
    }
  }

  /** Signals these pods concurrently. Their DNS names resolve until they have exited. */
  async end(signal: NodeJS.Signals, ...ordinals: number[]): Promise<void> {
    await Promise.all(ordinals.map((ordinal) => this.at(ordinal).process.end(signal)));
    this.#publish([]);
  }

  /** Runs `quorate` with these arguments in a pod. Resolves with its stdout, or null if it fails. */
  async run(ordinal: number, ...words: string[]): Promise<string | null> {
    const env = { ...process.env, ETCD_DATA_DIR: this.volumeOf(ordinal) };
    const { code, stdout } = await new RunningCommand(...this.#inPod(this.at(ordinal).host, [MAIN, ...words]), {
      env,
    }).end();
    return code === 0 ? stdout : null;
  }

  async untilLogged(ordinal: number, text: RegExp): Promise<void> {
    const { name, process } = this.at(ordinal);
    await until(`${name} logs ${text}`, () => {
      const crashed = [...this.#pods.values()].find((pod) => pod.process.state === "crashed");
      if (crashed !== undefined) throw new Error(`${crashed.name} has exited by itself`);
      return text.test(process.log);
    });
  }

  /** Runs a scenario. On failure, appends the tail of each pod's log output to the error. */
  async during(scenario: () => Promise<void>): Promise<void> {
    try {
      await scenario();
    } catch (error) {
      const logs = [...this.#pods.values()].map(
        ({ name, process }) => `--- ${name} wrote:\n${process.log.slice(-2500)}`,
      );
      throw new Error(`${(error as Error).stack}\n${logs.join("\n")}`, { cause: error });
    }
  }

  async dispose(): Promise<void> {
    await this.end("SIGKILL", ...this.#pods.keys());
    (await this.#api)?.close().closeAllConnections();
    this.#network.dispose();
    rmSync(this.root, { recursive: true, force: true });
  }

  #inPod(host: Host, words: readonly string[]): [string, readonly string[]] {
    return host.command("unshare", ["--mount", "sh", "-c", IN_POD, this.root, NODE, ...words]);
  }

  #publish(coming: readonly Pod[]): void {
    const there = [...this.#pods.values()].filter((pod) => !pod.process.hasExited || coming.includes(pod));
    const lines = there.map(({ name, host }) => `${host.address} ${name}.${SERVICE}\n${host.address} ${SERVICE}\n`);
    // The pods have this very file mounted, so it is overwritten in place, and never shorter than before.
    const text = `127.0.0.1 localhost\n${lines.join("")}`.padEnd(2048, "\n");
    writeFileSync(join(this.root, "hosts"), text, { flag: this.#pods.size > 1 ? "r+" : "w" });
  }

  async #openApi(address: string): Promise<Server> {
    const account = join(this.root, "account");
    mkdirSync(account);
    const [authority, clock] = [new BuiltInCa(account), new MachineClock()];
    authority.create(clock);
    for (const [name, text] of Object.entries({
      "ca.crt": authority.certificatePem,
      token: TOKEN,
      namespace: "shop",
    })) {
      writeFileSync(join(account, name), text);
    }
    const key = authority.memberKey();
    const tls = {
      cert: authority.certify(createPublicKey(key), address, clock),
      key: key.export({ type: "pkcs8", format: "pem" }),
    };
    const server = createServer(tls, ({ url, headers }, response) => {
      const { replicas } = this;
      if (replicas === null || url !== SCALE_PATH || headers.authorization !== `Bearer ${TOKEN}`)
        response.writeHead(503).end();
      else response.end(JSON.stringify({ kind: "Scale", spec: replicas === 0 ? {} : { replicas } }));
    });
    await once(server.listen(0, address), "listening");
    return server;
  }
}
