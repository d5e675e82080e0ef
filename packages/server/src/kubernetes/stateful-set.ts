/**
 * Queries the Kubernetes API for the desired replica count of a pod's StatefulSet, and for whether it is being deleted.
 * The pod's service account needs `get` on `statefulsets/scale`, on the StatefulSet and on its own namespace.
 */

import { readFileSync } from "node:fs";
import { readSmallBody } from "@quorate/host/peers/dialer";
import { existsForThisUser } from "@quorate/host/system/file-lookup";
import type { StatefulSetView } from "@quorate/lifecycle/stateful-set/pod";
import type { Log, Timers } from "@quorate/platform";

const ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount";
const RESPONSE_TIMEOUT_MS = 3000;
/**
 * The response size limit. etcd's default request limit caps a Kubernetes object at 1.5 MiB, and its JSON is larger
 * than the stored form.
 */
const OBJECT_BYTES = 4 * 1024 * 1024;
const DENIALS = [401, 403, 404];

interface StatefulSetDeps {
  readonly timers: Timers;
  readonly log: Log;
}

export class StatefulSet implements StatefulSetView {
  readonly name: string;
  readonly #deps: StatefulSetDeps;
  #problem = "";
  #isDenied = false;

  constructor(name: string, deps: StatefulSetDeps) {
    this.name = name;
    this.#deps = deps;
  }

  /**
   * True if the last request found no StatefulSet, or no service account with permission to read it. `helm uninstall`
   * deletes both.
   */
  get isDenied(): boolean {
    return this.#isDenied;
  }

  /** Resolves with the desired replica count. If the request fails, it logs the reason and resolves with null. */
  async replicas(): Promise<number | null> {
    try {
      const replicas = replicasIn(await this.#scale());
      this.#problem = "";
      return replicas;
    } catch (error) {
      const { message } = error as Error;
      if (message !== this.#problem) {
        this.#deps.log.warn("cannot read the replicas of the StatefulSet, so no member leaves", {
          name: this.name,
          error,
        });
      }
      this.#problem = message;
      return null;
    }
  }

  /**
   * Resolves with true if the StatefulSet or its namespace is being deleted, and with false if not or if unknown. The
   * replica count does not show this. Foreground deletion and namespace deletion (KEP-5080) remove the pods first, and
   * the count stays unchanged meanwhile.
   */
  async isBeingDeleted(): Promise<boolean> {
    const answers = await Promise.all([
      this.#hasDeletionTimestamp((namespace) => `/api/v1/namespaces/${namespace}`),
      // Fetch the StatefulSet itself, because its scale subresource does not include the deletionTimestamp.
      this.#hasDeletionTimestamp((namespace) => `/apis/apps/v1/namespaces/${namespace}/statefulsets/${this.name}`),
    ]);
    return answers.includes(true);
  }

  async #hasDeletionTimestamp(pathIn: (namespace: string) => string): Promise<boolean> {
    try {
      const object = JSON.parse(await this.#get(pathIn)) as {
        readonly metadata?: { readonly deletionTimestamp?: unknown };
      };
      return typeof object.metadata?.deletionTimestamp === "string";
    } catch {
      // If it is unknown, the quorum stays guarded.
      return false;
    }
  }

  #scale(): Promise<string> {
    // A denial lets the member stop without regard for the quorum, so a look-up that throws must not count as one.
    this.#isDenied = false;
    this.#isDenied = !process.env.KUBERNETES_SERVICE_HOST || !existsForThisUser(`${ACCOUNT}/token`);
    return this.#get(
      (namespace) => `/apis/apps/v1/namespaces/${namespace}/statefulsets/${this.name}/scale`,
      (status) => {
        this.#isDenied = DENIALS.includes(status);
      },
    );
  }

  #get(pathIn: (namespace: string) => string, onStatus?: (status: number) => void): Promise<string> {
    const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port = "443" } = process.env;
    if (!host) throw new Error("KUBERNETES_SERVICE_HOST is not set, as it is in a pod");
    // Reread the service account files for each request, because Kubernetes rotates the token every hour.
    const read = (name: string): string => readFileSync(`${ACCOUNT}/${name}`, "utf8").trim();
    const path = pathIn(read("namespace"));
    const headers = { authorization: `Bearer ${read("token")}`, accept: "application/json" };
    const request = process
      .getBuiltinModule("node:https")
      .get({ host, port, path, headers, ca: read("ca.crt"), agent: false });
    const limit = this.#deps.timers.after(RESPONSE_TIMEOUT_MS, () => request.destroy(new Error("no answer in time")));
    return new Promise<string>((resolve, reject) => {
      request.on("error", reject).on("response", (response) => {
        onStatus?.(response.statusCode ?? 0);
        readSmallBody(response, { idleTimeoutMs: RESPONSE_TIMEOUT_MS, sizeBytes: OBJECT_BYTES }, (body) => {
          if (body !== null && response.statusCode === 200) resolve(body.toString("utf8"));
          else reject(new Error(`GET ${path} has the status ${response.statusCode} ${response.statusMessage}`));
        });
      });
    }).finally(() => {
      limit.cancel();
      request.destroy();
    });
  }
}

function replicasIn(text: string): number {
  const { kind, spec } = JSON.parse(text) as {
    readonly kind?: unknown;
    readonly spec?: { readonly replicas?: number };
  };
  // Kubernetes omits `spec.replicas` if it is 0.
  const replicas = spec?.replicas ?? 0;
  if (kind !== "Scale" || !Number.isSafeInteger(replicas) || replicas < 0) throw new Error("the answer is no Scale");
  return replicas;
}
