/**
 * Creates the process resources that exist before the member: the platform, connection limiters, TLS credentials and
 * probe listeners.
 */

import type { Config } from "@quorate/host/config/config";
import type { TlsConfig } from "@quorate/host/config/tls";
import { HeldFiles } from "@quorate/host/data-directory/held-files";
import { makePrivate } from "@quorate/host/data-directory/open-data-directory";
import type { ZapLog } from "@quorate/host/log/zap-log";
import { recordMemoryFor } from "@quorate/host/system/cache-sizes";
import { MachineClock, MachineTimers } from "@quorate/host/system/clock";
import type { DirectoryLock } from "@quorate/host/system/directory-lock";
import { NodeDisk, openingWith } from "@quorate/host/system/disk";
import { readMemorySync } from "@quorate/host/system/memory-gauge";
import { descriptorLimit } from "@quorate/host/system/process-stats";
import { MachineRandom } from "@quorate/host/system/random";
import type { CertificateGate } from "@quorate/host/tls/certificate-gate";
import { Credentials, type PortCredentials } from "@quorate/host/tls/credentials";
import type { Platform } from "@quorate/member";
import type { Log, Timers } from "@quorate/platform";
import { type ConnectionLimiters, createLimiters } from "../http/connection-limiter.ts";
import { ensureSelfSigned } from "../tls/self-signed.ts";
import { Listeners } from "./listeners.ts";

/**
 * The WAL segment size without fsync. Segments are preallocated to make each fsync cheaper. Without fsync, large
 * segments would only slow down startup and enlarge a test's directory.
 */
const UNSYNCED_SEGMENT_BYTES = 4 * 1024 * 1024;

export interface ProcessResources {
  readonly platform: Platform;
  readonly limiters: ConnectionLimiters;
  readonly held: HeldFiles;
}

/** If the disk cannot open a file for lack of file descriptors, it closes a client connection to free one. */
export function processResourcesOf(
  config: Config,
  log: ZapLog,
  timers: Timers = new MachineTimers(),
): ProcessResources {
  const { isSynced } = config;
  const clock = new MachineClock();
  const memoryBytes = readMemorySync().limitBytes;
  const limiters = createLimiters(
    descriptorLimit(),
    config.maxClientConnections,
    clock,
    log.for("http/connection-limiter"),
  );
  const openFile = openingWith(() => limiters.client.evictOne());
  const held = new HeldFiles(config, openFile);
  const platform: Platform = {
    disk: new NodeDisk({ openFile, ...(isSynced ? {} : { durableWriteMethod: "none" }) }),
    ...(isSynced ? {} : { segmentBytes: UNSYNCED_SEGMENT_BYTES }),
    memoryBytes,
    recordMemory: recordMemoryFor(memoryBytes),
    clock,
    timers,
    random: new MachineRandom(),
    log: log.for("member"),
    raftLog: log.for("raft/raft.ts", "raft"),
  };
  return { platform, limiters, held };
}

/** Loads the TLS certificates, generating them first for --auto-tls. Throws if a file is invalid. */
export function openTls(
  config: Config,
  platform: Platform,
  log: Log,
  gate: CertificateGate | null = null,
): PortCredentials {
  const { clock } = platform;
  const open = (tls: TlsConfig): Credentials => {
    ensureSelfSigned(tls, { makePrivate: (directory) => makePrivate(directory, platform), clock, log });
    return new Credentials(tls, clock, log, gate);
  };
  return { client: open(config.tls), peer: open(config.peerTls) };
}

/**
 * Responds to liveness probes at --listen-metrics-urls while `work` runs, so that the process is not killed for being
 * slow. `stopped` is the server that has had the ports, or null if there was none.
 */
export async function answerProbesDuring<T>(
  config: Config,
  log: ZapLog,
  stopped: (ProcessResources & { readonly tls: PortCredentials }) | null,
  work: () => Promise<T>,
): Promise<T> {
  const { platform, limiters } = stopped ?? processResourcesOf(config, log);
  const tls = stopped?.tls ?? openTls(config, platform, log.for("tls"));
  const onlyMetrics = { ...config, listenClientUrls: [], listenClientHttpUrls: [], listenPeerUrls: [] };
  const listeners = new Listeners(onlyMetrics, tls, limiters, platform, log.for("http/listener"));
  try {
    await listeners.listen();
    listeners.openToEarlyProbes();
    return await work();
  } finally {
    listeners.abandon();
  }
}

/** Releases the ports, held files and directory locks after a failed start. */
export function releaseResources(listeners: Listeners, locks: readonly DirectoryLock[], held: HeldFiles): void {
  listeners.abandon();
  held.release();
  for (const lock of locks) lock.release();
}
