/** The log lines at the beginning and end of startup. Tools wait for them, so they use etcd's wording. */
import { existsSync } from "node:fs";
import { type Config, electionMsOf } from "@quorate/host/config/config";
import { isLoopback } from "@quorate/host/config/listen-urls";
import { isTls, type ServiceUrl, VERSIONS } from "@quorate/membership";
import type { Log } from "@quorate/platform";

/** Logs the versions and the most important settings, with etcd's field names. */
export function logStart(config: Config, log: Log): void {
  log.info("starting an etcd server", {
    "etcd-version": VERSIONS.etcd,
    "quorate-version": VERSIONS.own,
    name: config.name,
    "data-dir": config.dataDirectory,
    "wal-dir": config.walDirectory,
    "heartbeat-interval": `${config.heartbeatMs}ms`,
    "election-timeout": `${electionMsOf(config)}ms`,
    "snapshot-count": config.snapshotCount,
    "snapshot-catchup-entries": config.snapshotCatchupEntries,
    "listen-peer-urls": config.listenPeerUrls.map((url) => url.text),
    "listen-client-urls": config.listenClientUrls.map((url) => url.text),
    "advertise-client-urls": config.advertiseClientUrls,
    "initial-cluster-token": config.initialClusterToken,
    "quota-backend-bytes": config.quotaBytes,
    "max-request-bytes": config.maxRequestBytes,
  });
  // This only adds a warning. Opening the member reports an unreadable directory.
  const hasCaFiles = config.builtInCa === null && existsSync(`${config.dataDirectory}/authority/has-run`);
  if (hasCaFiles && config.listenPeerUrls.every(isLoopback)) {
    log.warn(
      "this data directory was created with --address or --join (ETCD_ADDRESS, ETCD_JOIN), but this start has neither: " +
        "the member does not use its certificates, and no other member can reach it. Restore that setting and restart",
    );
  }
}

export function logReady({ builtInCa, listenClientHttpUrls, listenClientUrls }: Config, log: Log): void {
  log.info("ready to serve client requests");
  // Testcontainers' module for Node waits for this line.
  log.info("grpc service status changed", { service: "", status: "SERVING" });
  const traffic = listenClientHttpUrls.length === 0 ? "grpc+http" : "grpc";
  for (const url of listenClientUrls) {
    log.info(servingMessage(url, builtInCa !== null), { traffic, address: url.text });
  }
}

function servingMessage(url: ServiceUrl, hasBuiltInCa: boolean): string {
  if (isTls(url)) return "serving client traffic securely";
  // With --address or --join, only an operator or an embedding program opens such a port, and on purpose.
  if (hasBuiltInCa && (isLoopback(url) || url.path !== ""))
    return "serving local clients without TLS on the loopback interface";
  return "serving client traffic insecurely; this is strongly discouraged!";
}
