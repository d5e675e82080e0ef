/**
 * The command lines, environments and files with which other tools start etcd must also start a Quorate member, without
 * a notice about a current flag.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { start } from "../testing/start-settings.ts";
import type { Config } from "./config.ts";

interface Launch {
  readonly args?: string;
  readonly environment?: Readonly<Record<string, string>>;
  /** Lines of a configuration file. */
  readonly file?: readonly string[];
}

const KUBEADM = `--name=cp1 --feature-gates=InitialCorruptCheck=true
  --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379 --advertise-client-urls=https://10.0.0.1:2379
  --listen-peer-urls=https://10.0.0.1:2380 --initial-advertise-peer-urls=https://10.0.0.1:2380
  --data-dir=/var/lib/etcd --cert-file=/pki/server.crt --key-file=/pki/server.key --trusted-ca-file=/pki/ca.crt
  --client-cert-auth=true --peer-cert-file=/pki/peer.crt --peer-key-file=/pki/peer.key
  --peer-trusted-ca-file=/pki/ca.crt --peer-client-cert-auth=true --snapshot-count=10000
  --listen-metrics-urls=http://127.0.0.1:2381 --watch-progress-notify-interval=5s
  --initial-cluster=cp1=https://10.0.0.1:2380`;

/** What kubeadm 1.34 passes for an image whose tag is `latest`, or a version before 3.6.0. */
const KUBEADM_BEFORE_3_6 = KUBEADM.replace(
  "--feature-gates=InitialCorruptCheck",
  "--experimental-initial-corrupt-check",
).replace("--watch-progress", "--experimental-watch-progress");

const LAUNCHES: Readonly<Record<string, Launch>> = {
  "the official image, which says nothing": {},
  "the official guide for containers": {
    args: `--name s1 --data-dir /etcd-data --listen-client-urls http://0.0.0.0:2379
      --advertise-client-urls http://0.0.0.0:2379 --listen-peer-urls http://0.0.0.0:2380
      --initial-advertise-peer-urls http://0.0.0.0:2380 --initial-cluster s1=http://0.0.0.0:2380
      --initial-cluster-token tkn --initial-cluster-state new --log-level info --logger zap --log-outputs stderr`,
  },
  "kubeadm's static pod": { args: KUBEADM },
  "kubeadm's static pod on a machine that joins": {
    args: `${KUBEADM},cp2=https://10.0.0.2:2380 --initial-cluster-state=existing`,
  },
  "kubeadm's static pod for etcd 3.5": { args: KUBEADM_BEFORE_3_6 },
  "Kubernetes' integration tests": {
    args: `--data-dir /tmp/etcd --listen-client-urls http://127.0.0.1:40001 --advertise-client-urls
      http://127.0.0.1:40001 --listen-peer-urls http://127.0.0.1:0 --log-level warn --unsafe-no-fsync=false`,
  },
  "envtest of controller-runtime": {
    args: `--advertise-client-urls=http://127.0.0.1:40001 --data-dir=/tmp/k8s --listen-client-urls=http://127.0.0.1:40001
      --listen-peer-urls=http://localhost:0`,
  },
  "Testcontainers' module for Node": {
    args: `--name etcd-test --initial-advertise-peer-urls http://0.0.0.0:2380 --advertise-client-urls http://0.0.0.0:2379
      --listen-peer-urls http://0.0.0.0:2380 --listen-client-urls http://0.0.0.0:2379`,
  },
  k3s: {
    file: [
      "advertise-client-urls: https://10.0.0.1:2379",
      "client-transport-security:",
      "  cert-file: /tls/server-client.crt",
      "  client-cert-auth: true",
      "  key-file: /tls/server-client.key",
      "  trusted-ca-file: /tls/server-ca.crt",
      "data-dir: /var/lib/rancher/k3s/server/db/etcd",
      "election-timeout: 5000",
      "heartbeat-interval: 500",
      "initial-advertise-peer-urls: https://10.0.0.1:2380",
      "initial-cluster: cp1-1a2b=https://10.0.0.1:2380",
      "initial-cluster-state: new",
      "listen-client-http-urls: https://127.0.0.1:2382",
      "listen-client-urls: https://127.0.0.1:2379,https://10.0.0.1:2379",
      "listen-metrics-urls: http://127.0.0.1:2381",
      "listen-peer-urls: https://127.0.0.1:2380,https://10.0.0.1:2380",
      "log-outputs:",
      "- stderr",
      "logger: zap",
      "name: cp1-1a2b",
      "peer-transport-security:",
      "  cert-file: /tls/peer-server-client.crt",
      "  client-cert-auth: true",
      "  key-file: /tls/peer-server-client.key",
      "  trusted-ca-file: /tls/peer-ca.crt",
      "snapshot-count: 10000",
      "watch-progress-notify-interval: 5000000000",
    ],
  },
  "Bitnami's image": {
    environment: {
      ETCD_NAME: "etcd-0",
      ETCD_LOG_LEVEL: "info",
      ETCD_LISTEN_CLIENT_URLS: "http://0.0.0.0:2379",
      ETCD_ADVERTISE_CLIENT_URLS: "http://127.0.0.1:2379",
      ETCD_INITIAL_CLUSTER: "",
      ETCD_LISTEN_PEER_URLS: "",
      ETCD_INITIAL_CLUSTER_TOKEN: "",
      ETCD_AUTO_TLS: "false",
      ETCD_CERT_FILE: "",
      ETCD_CLIENT_CERT_AUTH: "false",
      ETCD_PEER_AUTO_TLS: "false",
      ETCD_DATA_DIR: "/bitnami/etcd/data",
      ETCD_ON_K8S: "no",
      ETCD_CONF_FILE: "/opt/bitnami/etcd/conf/etcd.yaml",
    },
  },
  "Debian's unit": { environment: { ETCD_NAME: "host", ETCD_DATA_DIR: "/var/lib/etcd/default" } },
  "a distribution's environment file with all its lines": {
    environment: {
      ETCD_NAME: "default",
      ETCD_DATA_DIR: "/var/lib/etcd/default",
      ETCD_WAL_DIR: "",
      ETCD_SNAPSHOT_COUNT: "10000",
      ETCD_HEARTBEAT_INTERVAL: "100",
      ETCD_ELECTION_TIMEOUT: "1000",
      ETCD_LISTEN_PEER_URLS: "http://localhost:2380",
      ETCD_LISTEN_CLIENT_URLS: "http://localhost:2379",
      ETCD_MAX_SNAPSHOTS: "5",
      ETCD_MAX_WALS: "5",
      ETCD_CORS: "",
      ETCD_QUOTA_BACKEND_BYTES: "0",
      ETCD_MAX_REQUEST_BYTES: "1572864",
      ETCD_GRPC_KEEPALIVE_MIN_TIME: "5s",
      ETCD_GRPC_KEEPALIVE_INTERVAL: "2h0m0s",
      ETCD_GRPC_KEEPALIVE_TIMEOUT: "20s",
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://localhost:2380",
      ETCD_ADVERTISE_CLIENT_URLS: "http://localhost:2379",
      ETCD_DISCOVERY: "",
      ETCD_DISCOVERY_FALLBACK: "exit",
      ETCD_DISCOVERY_PROXY: "",
      ETCD_DISCOVERY_SRV: "",
      ETCD_INITIAL_CLUSTER: "default=http://localhost:2380",
      ETCD_INITIAL_CLUSTER_TOKEN: "etcd-cluster",
      ETCD_INITIAL_CLUSTER_STATE: "new",
      ETCD_STRICT_RECONFIG_CHECK: "true",
      ETCD_ENABLE_V2: "true",
      ETCD_PROXY: "off",
      ETCD_PROXY_FAILURE_WAIT: "5000",
      ETCD_CERT_FILE: "",
      ETCD_KEY_FILE: "",
      ETCD_CLIENT_CERT_AUTH: "false",
      ETCD_TRUSTED_CA_FILE: "",
      ETCD_AUTO_TLS: "false",
      ETCD_PEER_CERT_FILE: "",
      ETCD_PEER_CLIENT_CERT_AUTH: "false",
      ETCD_PEER_AUTO_TLS: "false",
      ETCD_DEBUG: "false",
      ETCD_LOG_PACKAGE_LEVELS: "",
      ETCD_LOG_OUTPUT: "default",
      ETCD_FORCE_NEW_CLUSTER: "false",
      ETCD_VERSION: "false",
      ETCD_AUTO_COMPACTION_RETENTION: "0",
      ETCD_ENABLE_PPROF: "false",
      ETCD_METRICS: "basic",
      ETCD_AUTH_TOKEN: "simple",
    },
  },
  "clusters whose certificates are given, with auto-tls on beside them": {
    environment: {
      ETCD_LISTEN_CLIENT_URLS: "https://10.0.0.1:2379",
      ETCD_ADVERTISE_CLIENT_URLS: "https://10.0.0.1:2379",
      ETCD_CERT_FILE: "/ssl/etcd.pem",
      ETCD_KEY_FILE: "/ssl/etcd-key.pem",
      ETCD_CLIENT_CERT_AUTH: "true",
      ETCD_TRUSTED_CA_FILE: "/ssl/ca.pem",
      ETCD_AUTO_TLS: "true",
      ETCD_PEER_CERT_FILE: "/ssl/etcd.pem",
      ETCD_PEER_KEY_FILE: "/ssl/etcd-key.pem",
      ETCD_PEER_CLIENT_CERT_AUTH: "true",
      ETCD_PEER_TRUSTED_CA_FILE: "/ssl/ca.pem",
      ETCD_PEER_AUTO_TLS: "true",
    },
  },
  "etcd's sample of a configuration file": {
    file: [
      "name: 'default'",
      "data-dir:",
      "wal-dir:",
      "snapshot-count: 10000",
      "heartbeat-interval: 100",
      "election-timeout: 1000",
      "quota-backend-bytes: 0",
      "listen-peer-urls: http://localhost:2380",
      "listen-client-urls: http://localhost:2379",
      "max-snapshots: 5",
      "max-wals: 5",
      "cors:",
      "initial-advertise-peer-urls: http://localhost:2380",
      "advertise-client-urls: http://localhost:2379",
      "discovery:",
      "discovery-fallback: 'proxy'",
      "discovery-proxy:",
      "discovery-srv:",
      "initial-cluster:",
      "initial-cluster-token: 'etcd-cluster'",
      "initial-cluster-state: 'new'",
      "strict-reconfig-check: false",
      "enable-pprof: true",
      "proxy: 'off'",
      "proxy-failure-wait: 5000",
      "client-transport-security:",
      "  cert-file:",
      "  client-cert-auth: false",
      "  auto-tls: false",
      "peer-transport-security:",
      "  cert-file:",
      "  client-cert-auth: false",
      "  auto-tls: false",
      "  allowed-cn:",
      "  allowed-hostname:",
      "self-signed-cert-validity: 1",
      "log-level: debug",
      "logger: zap",
      "log-outputs: [stderr]",
      "force-new-cluster: false",
      "auto-compaction-mode: periodic",
      'auto-compaction-retention: "1"',
      "cipher-suites: [",
      "  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,",
      "  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
      "]",
      "tls-min-version: 'TLS1.2'",
      "tls-max-version: 'TLS1.3'",
    ],
  },
};

async function configOfLaunch({ args = "", environment, file }: Launch): Promise<Config> {
  return (await start(args, environment, file?.join("\n"))).config;
}

for (const [who, launch] of Object.entries(LAUNCHES)) {
  test(`a member starts as it is started by ${who}`, async () => {
    assert.deepEqual((await configOfLaunch(launch)).notices, []);
  });
}

test("kubeadm's two experimental flags mean the same as their successors", async () => {
  assert.deepEqual(await configOfLaunch({ args: KUBEADM_BEFORE_3_6 }), await configOfLaunch({ args: KUBEADM }));
  const launches: Launch[] = [
    { args: `${KUBEADM_BEFORE_3_6} --feature-gates=CompactHashCheck=true` },
    { args: KUBEADM_BEFORE_3_6, environment: { ETCD_FEATURE_GATES: "AllAlpha=false" } },
    { file: ["experimental-initial-corrupt-check: true", "experimental-watch-progress-notify-interval: 5000000000"] },
  ];
  for (const launch of launches) {
    const { initialCorruptCheck, progressNotifyMs } = await configOfLaunch(launch);
    assert.deepEqual([initialCorruptCheck, progressNotifyMs], [true, 5000]);
  }
});

test("a user's flag wins over the experimental one that kubeadm passes beside it", async () => {
  const args = `--feature-gates=InitialCorruptCheck=false --watch-progress-notify-interval=1s ${KUBEADM_BEFORE_3_6}`;
  const { initialCorruptCheck, progressNotifyMs } = await configOfLaunch({ args });
  assert.deepEqual([initialCorruptCheck, progressNotifyMs], [false, 1000]);
});
