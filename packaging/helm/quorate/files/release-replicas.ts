/**
 * Removes `spec.replicas` from the managed fields of the StatefulSet that STATEFUL_SET names, and changes nothing else. A field without a
 * manager keeps its value, and Helm's next server-side apply can set it without a conflict. templates/replicas-hook.yaml runs this.
 *
 * It exits with 0 even if it fails: most rollbacks have no conflict and must go ahead, and Helm reports a conflict that remains.
 */
import { readFileSync } from "node:fs";
import { isIPv6 } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";

interface Metadata {
  readonly resourceVersion: string;
  readonly managedFields?: readonly { readonly fieldsV1?: { "f:spec"?: { "f:replicas"?: object } } }[];
}

const ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount";
/** The hook's Role may take a moment to apply, and a status update between the read and the patch makes the patch fail. */
const ATTEMPTS = 10;
const RETRY_MS = 500;
const TIMEOUT_MS = 3000;

async function call(method: "GET" | "PATCH", body?: object): Promise<Metadata> {
  const { KUBERNETES_SERVICE_HOST: host = "", KUBERNETES_SERVICE_PORT: port, STATEFUL_SET: name } = process.env;
  const read = (file: string): string => readFileSync(`${ACCOUNT}/${file}`, "utf8").trim();
  const path = `/apis/apps/v1/namespaces/${read("namespace")}/statefulsets/${name}`;
  const response = await fetch(`https://${isIPv6(host) ? `[${host}]` : host}:${port}${path}`, {
    method,
    headers: { authorization: `Bearer ${read("token")}`, "content-type": "application/merge-patch+json" },
    body: body === undefined ? null : JSON.stringify(body),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  });
  if (!response.ok) throw new Error(`${method} ${path} has the status ${response.status}: ${await response.text()}`);
  return ((await response.json()) as { readonly metadata: Metadata }).metadata;
}

async function release(): Promise<void> {
  const { resourceVersion, managedFields = [] } = await call("GET");
  for (const { fieldsV1 = {} } of managedFields) {
    const spec = fieldsV1["f:spec"];
    if (spec?.["f:replicas"] === undefined) continue;
    delete spec["f:replicas"];
    // An empty object would claim `spec` itself. The API server drops an entry that has no fields left.
    if (Object.keys(spec).length === 0) delete fieldsV1["f:spec"];
  }
  await call("PATCH", { metadata: { resourceVersion, managedFields } });
}

for (let attempt = 1; attempt <= ATTEMPTS; attempt++) {
  try {
    await release();
    break;
  } catch (error) {
    console.error(`cannot release spec.replicas (attempt ${attempt} of ${ATTEMPTS}):`, error);
    await sleep(RETRY_MS);
  }
}
