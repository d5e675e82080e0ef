/** Asks Kubernetes how many replicas a pod's StatefulSet should have, as the pod's service account, which needs `get` on `statefulsets/scale`. */
import { existsSync, readFileSync } from "node:fs";
import type { Log, Timers } from "@quorate/world";
import { readSmallBody } from "../peers/dialer.ts";

const ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount";
const ANSWER_MS = 3000;
const DENIALS = [401, 403, 404];

interface StatefulSetWorld {
  readonly timers: Timers;
  readonly log: Log;
}

export class StatefulSet {
  readonly name: string;
  readonly #world: StatefulSetWorld;
  #problem = "";
  #isDenied = false;

  constructor(name: string, world: StatefulSetWorld) {
    this.name = name;
    this.#world = world;
  }

  /** The last request found no StatefulSet, or no service account that may read it. `helm uninstall` deletes both. */
  get isDenied(): boolean {
    return this.#isDenied;
  }

  /** Null if Kubernetes does not tell; the log says why. */
  async replicas(): Promise<number | null> {
    try {
      const replicas = replicasIn(await this.#scale());
      this.#problem = "";
      return replicas;
    } catch (error) {
      const { message } = error as Error;
      if (message !== this.#problem) {
        this.#world.log.warn("cannot read the replicas of the StatefulSet, so no member leaves", {
          name: this.name,
          error,
        });
      }
      this.#problem = message;
      return null;
    }
  }

  #scale(): Promise<string> {
    const { KUBERNETES_SERVICE_HOST: host, KUBERNETES_SERVICE_PORT: port = "443" } = process.env;
    this.#isDenied = !host || !existsSync(`${ACCOUNT}/token`);
    if (!host) throw new Error("KUBERNETES_SERVICE_HOST is not set, as it is in a pod");
    // Kubernetes replaces the token every hour.
    const read = (name: string): string => readFileSync(`${ACCOUNT}/${name}`, "utf8").trim();
    const path = `/apis/apps/v1/namespaces/${read("namespace")}/statefulsets/${this.name}/scale`;
    const headers = { authorization: `Bearer ${read("token")}`, accept: "application/json" };
    const request = process
      .getBuiltinModule("node:https")
      .get({ host, port, path, headers, ca: read("ca.crt"), agent: false });
    const limit = this.#world.timers.after(ANSWER_MS, () => request.destroy(new Error("no answer in time")));
    return new Promise<string>((resolve, reject) => {
      request.on("error", reject).on("response", (response) => {
        this.#isDenied = DENIALS.includes(response.statusCode ?? 0);
        readSmallBody(response, { silenceMs: ANSWER_MS }, (body) => {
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
  // Kubernetes leaves a 0 out.
  const replicas = spec?.replicas ?? 0;
  if (kind !== "Scale" || !Number.isSafeInteger(replicas) || replicas < 0) throw new Error("the answer is no Scale");
  return replicas;
}
