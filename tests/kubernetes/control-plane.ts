/**
 * A Kubernetes control plane without nodes: a real API server with RBAC, backed by Quorate, and the real controllers
 * that a StatefulSet needs. kubelet.ts runs the pods.
 */
import { generateKeyPairSync, randomUUID } from "node:crypto";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createServer, type IncomingMessage, type Server } from "node:http";
import { Agent, request } from "node:https";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { json } from "node:stream/consumers";
import { freePort } from "@quorate/local-cluster/free-ports";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { ServerProcess, until } from "../harness/processes.ts";
import { pathOf } from "../harness/programs.ts";
import type { Metadata } from "./objects.ts";

const CONTROLLERS = [
  "statefulset",
  "endpointslice",
  "serviceaccount",
  "pvc-protection",
  "garbagecollector",
  "namespace",
];

/** Leaves out what only a large cluster needs. */
export const LEAN_API_SERVER: readonly string[] = ["--watch-cache=false", "--enable-priority-and-fairness=false"];

/** The admission plugins that need a kube-apiserver. */
const ADMISSION_PLUGINS = [
  "NamespaceLifecycle",
  "MutatingAdmissionWebhook",
  "ValidatingAdmissionWebhook",
  "MutatingAdmissionPolicy",
  "ValidatingAdmissionPolicy",
];

export class ControlPlane {
  readonly address: string;
  port = 0;
  /** The administrator's kubeconfig file, for kubectl and helm. */
  readonly kubeconfig: string;
  /** The certificate file with which clients verify the API server. */
  readonly caFile: string;
  readonly #directory: string;
  readonly #token: string = randomUUID();
  readonly #agent: Agent = new Agent({ keepAlive: true });
  /** Tests search its log for errors, and a dead member alone makes it log more than is kept by default. */
  readonly #apiServer: MemberProcess = new MemberProcess("kube-apiserver", { keptLogCharacters: 16 * 1024 * 1024 });
  readonly #controllers: MemberProcess = new MemberProcess("kube-controller-manager");
  #store: ServerProcess | undefined;
  #tokenReviewer: Server | undefined;

  /** `address` must be a local address. */
  constructor(address: string, directory: string) {
    this.address = address;
    this.#directory = directory;
    this.kubeconfig = join(directory, "kubeconfig");
    this.caFile = join(directory, "apiserver.crt");
  }

  /** The end of what the API server has logged. */
  get apiServerLog(): string {
    return this.#apiServer.log;
  }

  /** Throws with the controller manager's log if it has exited, as it does when it loses its lease. */
  assertControllersRun(): void {
    const { name, hasExited, log } = this.#controllers;
    if (hasExited) throw new Error(`${name} has exited:\n${log.slice(-2000)}`);
  }

  async start(): Promise<void> {
    this.#store = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync"] });
    await this.startApiServer(`http://${this.#store.endpoint}`, LEAN_API_SERVER);
    await this.startControllers();
  }

  /** Starts the controllers that a StatefulSet needs, and `others`. The API server must run. */
  async startControllers(others: readonly string[] = [], flags: readonly string[] = []): Promise<void> {
    this.#controllers.launch({
      program: pathOf("kube-controller-manager"),
      args: [
        `--kubeconfig=${this.kubeconfig}`,
        `--controllers=${[...CONTROLLERS, ...others]}`,
        `--service-account-private-key-file=${join(this.#directory, "accounts.key")}`,
        "--leader-elect=false",
        "--secure-port=0",
        ...flags,
      ],
    });
    await this.#until(this.#controllers, "/api/v1/namespaces/default/serviceaccounts/default");
  }

  /** Alternative to {@link start}: starts only the API server, on a store that the caller runs. */
  async startApiServer(storeUrl: string, flags: readonly string[] = []): Promise<void> {
    this.port = await freePort();
    const [key, tokens] = [join(this.#directory, "accounts.key"), join(this.#directory, "tokens.csv")];
    writeFileSync(
      key,
      generateKeyPairSync("ec", { namedCurve: "P-256" }).privateKey.export({ type: "sec1", format: "pem" }),
    );
    writeFileSync(tokens, `${this.#token},admin,admin,system:masters\n`);
    this.#writeKubeconfig({ server: `https://${this.address}:${this.port}`, "certificate-authority": this.caFile });
    this.#apiServer.launch({
      program: pathOf("kube-apiserver"),
      args: [
        `--etcd-servers=${storeUrl}`,
        `--bind-address=${this.address}`,
        `--advertise-address=${this.address}`,
        `--secure-port=${this.port}`,
        `--cert-dir=${this.#directory}`,
        `--token-auth-file=${tokens}`,
        "--authorization-mode=RBAC",
        "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
        `--service-account-key-file=${key}`,
        `--service-account-signing-key-file=${key}`,
        "--service-cluster-ip-range=10.96.0.0/16",
        "--endpoint-reconciler-type=none",
        ...flags,
      ],
    });
    await this.#until(this.#apiServer, "/api/v1/namespaces/default/services/kubernetes");
  }

  /**
   * Alternative to {@link start}: starts only an apiextensions-apiserver, which serves custom resources through the
   * storage code of kube-apiserver. It asks another API server about tokens, so a stand-in accepts every token, and
   * {@link kubeconfig} names that stand-in.
   */
  async startCustomResourceServer(storeUrl: string, flags: readonly string[] = []): Promise<void> {
    const status = { authenticated: true, user: { username: "admin", groups: ["system:masters"] } };
    const review = JSON.stringify({ apiVersion: "authentication.k8s.io/v1", kind: "TokenReview", status });
    const reviewerPort = await freePort();
    this.#tokenReviewer = createServer(({ url }, response) => {
      if (url!.includes("/tokenreviews")) response.writeHead(201, { "content-type": "application/json" }).end(review);
      else response.writeHead(404).end();
    }).listen(reviewerPort, this.address);
    this.#writeKubeconfig({ server: `http://${this.address}:${reviewerPort}` });
    this.port = await freePort();
    this.#apiServer.launch({
      program: pathOf("apiextensions-apiserver"),
      args: [
        `--etcd-servers=${storeUrl}`,
        `--bind-address=${this.address}`,
        `--secure-port=${this.port}`,
        `--cert-dir=${this.#directory}`,
        ...["", "authentication-", "authorization-"].map((use) => `--${use}kubeconfig=${this.kubeconfig}`),
        "--authentication-skip-lookup",
        "--enable-priority-and-fairness=false",
        `--disable-admission-plugins=${ADMISSION_PLUGINS}`,
        ...flags,
      ],
    });
    await this.#until(this.#apiServer, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions");
  }

  /**
   * Resolves with the API server's response object, or null on 404. Rejects with the server's message on other errors.
   */
  async call<Answer>(method: "GET" | "POST" | "PATCH" | "DELETE", path: string, body?: object): Promise<Answer | null> {
    const answer = await this.open(method, path, body);
    const object = await json(answer);
    if (answer.statusCode === 404) return null;
    if (answer.statusCode! >= 400) throw new Error(`${method} ${path}: ${(object as Error).message}`);
    return object as Answer;
  }

  /** Resolves with the raw response stream, whatever its status. For watches and non-JSON responses. */
  open(method: string, path: string, body?: object): Promise<IncomingMessage> {
    const text = body === undefined ? "" : JSON.stringify(body);
    const headers = {
      authorization: `Bearer ${this.#token}`,
      "content-type": method === "PATCH" ? "application/merge-patch+json" : "application/json",
      "content-length": Buffer.byteLength(text),
    };
    const options = { host: this.address, port: this.port, method, path, headers, agent: this.#agent };
    return new Promise<IncomingMessage>((resolve, reject) => {
      request({ ...options, ca: readFileSync(this.caFile) }, resolve)
        .once("error", reject)
        .end(text);
    });
  }

  async list<Item>(path: string): Promise<Item[]> {
    return (await this.call<{ items: Item[] }>("GET", path))!.items;
  }

  /**
   * Resolves with the objects at `path` by their UIDs. A watch keeps the map current, at far less cost than polling.
   * `onEnd` is called if the API server ends that watch. Rejects with the server's message if it refuses the watch.
   */
  async mirror<Item extends { readonly metadata: Metadata }>(
    path: string,
    onEnd: () => void = () => {},
  ): Promise<ReadonlyMap<string, Item>> {
    const items = new Map<string, Item>();
    const response = await this.open("GET", `${path}?watch`);
    if (response.statusCode !== 200) throw new Error(`watch ${path}: ${((await json(response)) as Error).message}`);

    createInterface({ input: response.once("end", onEnd) })
      // The watch breaks when the API server is killed.
      .on("error", () => {})
      .on("line", (line) => {
        const { type, object } = JSON.parse(line) as { type: string; object: Item };
        if (type === "DELETED") items.delete(object.metadata.uid);
        else items.set(object.metadata.uid, object);
      });
    return items;
  }

  async stop(): Promise<void> {
    this.#agent.destroy();
    this.#tokenReviewer?.close();
    await Promise.all([this.#controllers.end("SIGKILL"), this.#apiServer.end("SIGKILL"), this.#store?.dispose()]);
  }

  /** Waits until `program` has made the object at `path`. */
  async #until(program: MemberProcess, path: string): Promise<void> {
    await until(`${program.name} has started`, () => {
      if (program.hasExited) throw new Error(`${program.name} has ended:\n${program.log.slice(-2000)}`);
      return existsSync(this.caFile) && this.call("GET", path).catch(() => null);
    });
  }

  #writeKubeconfig(cluster: object): void {
    const config = {
      apiVersion: "v1",
      kind: "Config",
      clusters: [{ name: "test", cluster }],
      users: [{ name: "admin", user: { token: this.#token } }],
      contexts: [{ name: "test", context: { cluster: "test", user: "admin" } }],
      "current-context": "test",
    };
    writeFileSync(this.kubeconfig, JSON.stringify(config), { mode: 0o600 });
  }
}
