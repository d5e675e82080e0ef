/** A minimal client of the Kubernetes API server, authenticated as the administrator. */
import { readFileSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { json } from "node:stream/consumers";

export class ApiServer {
  readonly #url: string;
  readonly #credentials: { readonly ca: Buffer; readonly cert: Buffer; readonly key: Buffer };

  /** `pki` is the directory with `ca.crt`, `admin.crt` and `admin.key`. */
  constructor(url: string, pki: string) {
    this.#url = url;
    const read = (name: string): Buffer => readFileSync(`${pki}/${name}`);
    this.#credentials = { ca: read("ca.crt"), cert: read("admin.crt"), key: read("admin.key") };
  }

  async isReady(): Promise<boolean> {
    // The default namespace is the last object that a new cluster creates.
    return this.call("GET", "/api/v1/namespaces/default").then(
      () => true,
      () => false,
    );
  }

  /** Resolves with the response's JSON object. Rejects with the server's message on an error status. */
  async call(method: "GET" | "POST", path: string, body?: object): Promise<unknown> {
    const answer = await new Promise<IncomingMessage>((resolve, reject) => {
      const headers = { "content-type": "application/json" };
      const call = request(this.#url + path, { method, headers, ...this.#credentials, agent: false }, resolve);
      call.once("error", reject).end(body === undefined ? undefined : JSON.stringify(body));
    });
    const object = (await json(answer)) as { message?: string };
    if (answer.statusCode! >= 400) throw new Error(`${method} ${path}: ${object.message}`);
    return object;
  }

  /** Returns a kubeconfig for `kubectl`, as JSON, which is valid YAML. */
  kubeconfig(): string {
    const { ca, cert, key } = this.#credentials;
    const cluster = { server: this.#url, "certificate-authority-data": ca.toString("base64") };
    const user = { "client-certificate-data": cert.toString("base64"), "client-key-data": key.toString("base64") };
    return JSON.stringify({
      apiVersion: "v1",
      kind: "Config",
      clusters: [{ name: "example", cluster }],
      users: [{ name: "admin", user }],
      contexts: [{ name: "example", context: { cluster: "example", user: "admin" } }],
      "current-context": "example",
    });
  }
}
