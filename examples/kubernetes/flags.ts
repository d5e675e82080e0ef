/** The flags with which `kubeadm` 1.34 starts etcd and the API server. Only directories and addresses differ. */

/**
 * Returns etcd's flags from `/etc/kubernetes/manifests/etcd.yaml`, where `port` is 2379. `quorate serve` accepts them
 * unchanged.
 */
export function storeFlags(pki: string, dataDirectory: string, port: number): string[] {
  return [
    `--advertise-client-urls=https://127.0.0.1:${port}`,
    `--cert-file=${pki}/etcd/server.crt`,
    "--client-cert-auth=true",
    `--data-dir=${dataDirectory}`,
    "--feature-gates=InitialCorruptCheck=true",
    `--initial-advertise-peer-urls=https://127.0.0.1:${port + 1}`,
    `--initial-cluster=node1=https://127.0.0.1:${port + 1}`,
    `--key-file=${pki}/etcd/server.key`,
    `--listen-client-urls=https://127.0.0.1:${port}`,
    `--listen-metrics-urls=http://127.0.0.1:${port + 2}`,
    `--listen-peer-urls=https://127.0.0.1:${port + 1}`,
    "--name=node1",
    `--peer-cert-file=${pki}/etcd/peer.crt`,
    "--peer-client-cert-auth=true",
    `--peer-key-file=${pki}/etcd/peer.key`,
    `--peer-trusted-ca-file=${pki}/ca.crt`,
    "--snapshot-count=10000",
    `--trusted-ca-file=${pki}/ca.crt`,
    "--watch-progress-notify-interval=5s",
  ];
}

/** Returns the etcd flags of `kube-apiserver`, and the flags that it needs to start. */
export function apiServerFlags(pki: string, port: number, storePort: number): string[] {
  return [
    `--etcd-servers=https://127.0.0.1:${storePort}`,
    `--etcd-cafile=${pki}/ca.crt`,
    `--etcd-certfile=${pki}/apiserver-etcd-client.crt`,
    `--etcd-keyfile=${pki}/apiserver-etcd-client.key`,

    "--authorization-mode=Node,RBAC",
    `--client-ca-file=${pki}/ca.crt`,
    `--secure-port=${port}`,
    "--service-account-issuer=https://kubernetes.default.svc.cluster.local",
    `--service-account-key-file=${pki}/sa.pub`,
    `--service-account-signing-key-file=${pki}/sa.key`,
    "--service-cluster-ip-range=10.96.0.0/12",
    `--tls-cert-file=${pki}/apiserver.crt`,
    `--tls-private-key-file=${pki}/apiserver.key`,

    // The demo runs on loopback, so there is no routable address to advertise.
    "--bind-address=127.0.0.1",
    "--advertise-address=127.0.0.1",
    "--endpoint-reconciler-type=none",
  ];
}
