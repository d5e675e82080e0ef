/** The lines with which a start begins and ends. Tools wait for them, so they have etcd's words. */
import { isTls, VERSIONS } from "@quorate/membership";
import type { Log } from "@quorate/platform";
import { type Config, electionMsOf } from "../config/config.ts";

/** Logs the versions and the settings that matter most, under etcd's names. */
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
}

export function logReady({ listenClientHttpUrls, listenClientUrls }: Config, log: Log): void {
  log.info("ready to serve client requests");
  const traffic = listenClientHttpUrls.length === 0 ? "grpc+http" : "grpc";
  for (const url of listenClientUrls) {
    const message = isTls(url)
      ? "serving client traffic securely"
      : "serving client traffic insecurely; this is strongly discouraged!";
    log.info(message, { traffic, address: url.text });
  }
}
