/**
 * Generates pods of about 12 kB of JSON, as similar to each other as those of a real cluster. Twenty-four deployments
 * have their own names, images, settings and limits, and share their sidecars. Each pod has its own name, UID, node,
 * address, times and container IDs. An update imitates the kubelet's after a restart of the application container: a
 * new container ID and new times.
 *
 * `node bench/load/pod-resource.ts` prints how large they are and how well they deflate.
 */
import { deflateRawSync } from "node:zlib";
import { SeededRandom } from "@quorate/platform/simulated";
import { type Form, Objects, type Resource } from "./kubernetes-objects.ts";
import { Blanks, DIGITS, eachVersion, HEX, mix, NAME_CHARACTERS } from "./template-placeholders.ts";

const TEAMS = ["payments", "search", "identity", "shop", "media", "logistics"];
const SERVICES = ["api", "worker", "gateway", "indexer"];
const BACKENDS = ["DATABASE", "CACHE", "QUEUE", "SEARCH", "STORAGE", "BILLING", "ACCOUNTS", "MAIL"];
const NODES = 1000;
const PREFIX = "/registry/pods/";

const random = new SeededRandom(1);
const blanks = new Blanks();
const nodeOf = (n: number): number => mix(n) % NODES;
const createdAt = (n: number): number => 3 * n;
const own = {
  suffix: blanks.name(),
  uid: blanks.uid(),
  tokenVolume: `kube-api-access-${blanks.random("xxxxx", NAME_CHARACTERS)}`,
  node: `pool-a-${blanks.random("xxxxxxxx-xxxx", HEX, nodeOf)}`,
  hostIp: `10.0.${blanks.random("1x.1xx", DIGITS, nodeOf)}`,
  // Addresses vary in length, so that the rest of a pod is not always at the same offset.
  podIps: ["x.1x", "1x.1xx", "1xx.1xx"].map((pattern) => `10.244.${blanks.random(pattern, DIGITS)}`),
  created: `${blanks.time(createdAt)}Z`,
  started: `${blanks.time((n) => createdAt(n) + 2 + (mix(n) % 20))}Z`,
  changed: `${blanks.time((n, version) => createdAt(n) + 600 * version + (eachVersion(n, version) % 600))}Z`,
  applicationId: blanks.random("x".repeat(64), HEX, eachVersion),
  sidecarIds: [0, 1].map(() => blanks.random("x".repeat(64), HEX)),
};
const sidecarImages = ["proxy", "log-agent"].map((name) => imageOf("platform", name));

const deployments = TEAMS.flatMap((team) => SERVICES.map((service) => deploymentOf(team, service)));
export const PODS: Resource = {
  prefix: PREFIX,
  forms: own.podIps.flatMap((podIp) => deployments.map((deployment) => formOf(deployment, podIp))),
  blanks: blanks.all,
};

/** The mean size of a pod. */
export const POD_BYTES: number = PODS.forms.reduce((sum, { value }) => sum + value.length, 0) / PODS.forms.length;

if (import.meta.main) printShares();

interface Image {
  readonly name: string;
  readonly tagged: string;
  readonly id: string;
}

function imageOf(team: string, name: string): Image {
  const repository = `registry.example.com/${team}/${name}`;
  const tagged = `${repository}:v${1 + random.below(4)}.${random.below(30)}.${random.below(10)}`;
  return { name, tagged, id: `${repository}@sha256:${textOf(64, HEX)}` };
}

function textOf(length: number, alphabet: string): string {
  return Array.from({ length }, () => alphabet[random.below(alphabet.length)]).join("");
}

function deploymentOf(team: string, service: string) {
  const name = `${team}-${service}`;
  const settings = BACKENDS.filter(() => !random.oneIn(5)).flatMap((backend) => [
    { name: `${backend}_HOST`, value: `${backend.toLowerCase()}.${team}.svc.cluster.local` },
    { name: `${backend}_PORT`, value: random.pick(["443", "8080"]) },
  ]);
  const images = [imageOf(team, service), ...sidecarImages];
  return {
    team,
    name,
    images,
    hash: textOf(10, NAME_CHARACTERS),
    ownerUid: [8, 4, 4, 4, 12].map((length) => textOf(length, HEX)).join("-"),
    containers: images.map((image, i) => containerOf(image, 8080 + i, i === 0 ? settings : [])),
  };
}

function containerOf({ name, tagged }: Image, port: number, settings: readonly { name: string; value: string }[]) {
  const fromField = (name: string, fieldPath: string) => ({
    name,
    valueFrom: { fieldRef: { apiVersion: "v1", fieldPath } },
  });
  const probe = (path: string) => ({
    httpGet: { path, port, scheme: "HTTP" },
    timeoutSeconds: 1,
    periodSeconds: 10,
    successThreshold: 1,
    failureThreshold: 3,
  });
  const size = settings.length === 0 ? 1 : random.pick([2, 4, 8]);
  return {
    name,
    image: tagged,
    ports: [{ name: "http", containerPort: port, protocol: "TCP" }],
    env: [fromField("POD_NAME", "metadata.name"), fromField("POD_NAMESPACE", "metadata.namespace"), ...settings],
    resources: {
      limits: { cpu: `${200 * size}m`, memory: `${128 * size}Mi` },
      requests: { cpu: `${100 * size}m`, memory: `${128 * size}Mi` },
    },
    volumeMounts: [
      { name: own.tokenVolume, readOnly: true, mountPath: "/var/run/secrets/kubernetes.io/serviceaccount" },
    ],
    livenessProbe: probe("/healthz"),
    readinessProbe: probe("/readyz"),
    terminationMessagePath: "/dev/termination-log",
    terminationMessagePolicy: "File",
    imagePullPolicy: "IfNotPresent",
  };
}

function formOf(deployment: ReturnType<typeof deploymentOf>, podIp: string): Form {
  const { team, name, hash, ownerUid, containers, images } = deployment;
  const replicaSet = `${name}-${hash}`;
  const owned = {
    generateName: `${replicaSet}-`,
    labels: { app: name, "pod-template-hash": hash },
    ownerReferences: [
      {
        apiVersion: "apps/v1",
        kind: "ReplicaSet",
        name: replicaSet,
        uid: ownerUid,
        controller: true,
        blockOwnerDeletion: true,
      },
    ],
  };
  const chosen = {
    containers,
    restartPolicy: "Always",
    terminationGracePeriodSeconds: 30,
    dnsPolicy: "ClusterFirst",
    serviceAccountName: name,
    securityContext: {},
    schedulerName: "default-scheduler",
    enableServiceLinks: true,
  };
  const tolerations = ["not-ready", "unreachable"].map((what) => ({
    key: `node.kubernetes.io/${what}`,
    operator: "Exists",
    effect: "NoExecute",
    tolerationSeconds: 300,
  }));
  const sources = [
    { serviceAccountToken: { expirationSeconds: 3607, path: "token" } },
    { configMap: { name: "kube-root-ca.crt", items: [{ key: "ca.crt", path: "ca.crt" }] } },
  ];
  const volumes = [{ name: own.tokenVolume, projected: { sources, defaultMode: 420 } }];
  const status = statusOf(images, podIp);
  const manager = (manager: string, time: string, fields: object) => ({
    manager,
    operation: "Update",
    apiVersion: "v1",
    time,
    fieldsType: "FieldsV1",
    fieldsV1: fieldsOf(fields),
  });
  // Admission adds the token's mounts, so the controller does not manage them.
  const spec = { ...chosen, containers: containers.map(({ volumeMounts: _, ...container }) => container) };
  const managedFields = [
    manager("kube-controller-manager", own.created, { metadata: owned, spec }),
    { ...manager("kubelet", own.changed, { status: { ...status, containerStatuses: 0 } }), subresource: "status" },
  ];
  const podName = `${replicaSet}-${own.suffix}`;
  const pod = {
    kind: "Pod",
    apiVersion: "v1",
    metadata: { name: podName, namespace: team, uid: own.uid, creationTimestamp: own.created, ...owned, managedFields },
    spec: { volumes, ...chosen, nodeName: own.node, tolerations, priority: 0 },
    status,
  };
  return { key: `${PREFIX}${team}/${podName}`, value: JSON.stringify(pod) };
}

function statusOf(images: readonly Image[], podIP: string) {
  const condition = (type: string, lastTransitionTime: string) => ({
    type,
    status: "True",
    lastProbeTime: null,
    lastTransitionTime,
  });
  return {
    phase: "Running",
    conditions: [
      condition("Initialized", own.started),
      condition("Ready", own.changed),
      condition("ContainersReady", own.changed),
      condition("PodScheduled", own.created),
    ],
    hostIP: own.hostIp,
    podIP,
    podIPs: [{ ip: podIP }],
    startTime: own.created,
    containerStatuses: images.map(({ name, tagged, id }, i) => ({
      name,
      state: { running: { startedAt: i === 0 ? own.changed : own.started } },
      lastState: {},
      ready: true,
      restartCount: 0,
      image: tagged,
      imageID: id,
      containerID: `containerd://${i === 0 ? own.applicationId : own.sidecarIds[i - 1]}`,
      started: true,
    })),
    qosClass: "Burstable",
  };
}

/** The set of a value's fields, in the notation of `managedFields`. */
function fieldsOf(value: unknown): object {
  if (typeof value !== "object" || value === null) return {};
  if (!Array.isArray(value)) {
    return Object.fromEntries(
      Object.keys(value)
        .sort()
        .map((name) => [`f:${name}`, fieldsOf(Reflect.get(value, name))]),
    );
  }
  const elements = value.map((element) => {
    const id = ["uid", "containerPort", "name", "type", "ip"].find((name) => name in element)!;
    return [`k:${JSON.stringify({ [id]: element[id] })}`, { ".": {}, ...fieldsOf(element) }];
  });
  return Object.fromEntries([[".", {}], ...elements]);
}

/** Prints deflate's compression ratio for a sequence of updates to random pods, including their transactions. */
function printShares(): void {
  const pods = new Objects(PODS, 30_000);
  const writes = Array.from({ length: 2000 }, () => Buffer.from(pods.update(random.below(pods.count)).message));
  console.log(`a pod has ${Math.round(POD_BYTES)} bytes; deflate leaves, at level 1 and at level 6,`);
  for (const blockKilobytes of [1, 16, 64, 256]) {
    const together = Math.ceil((blockKilobytes * 1000) / POD_BYTES);
    const blocks = [...Map.groupBy(writes, (_, i) => Math.floor(i / together)).values()].map((each) =>
      Buffer.concat(each),
    );
    const sizeOf = (all: readonly Buffer[]): number => all.reduce((sum, { length }) => sum + length, 0);
    const shares = [1, 6].map(
      (level) => sizeOf(blocks.map((block) => deflateRawSync(block, { level }))) / sizeOf(blocks),
    );
    console.log(
      `  of blocks of ${together} pods: ${shares.map((share) => `${(100 * share).toFixed(1)} %`).join(", ")}`,
    );
  }
}
