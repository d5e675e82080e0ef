/**
 * Creates the process resources that exist before the member: the platform, connection limiters, TLS credentials and
 * probe listeners.
 */
import type { Platform } from "@quorate/member";
import type { Log, Timers } from "@quorate/platform";
import type { Config } from "../config/config.ts";
import type { TlsConfig } from "../config/tls.ts";
import { HeldFiles } from "../data-directory/held-files.ts";
import { makePrivate } from "../data-directory/open-data-directory.ts";
import { type ConnectionLimiters, createLimiters } from "../http/connection-limiter.ts";
import type { ZapLog } from "../log/zap-log.ts";
import { recordMemoryFor } from "../system/cache-sizes.ts";
import { MachineClock, MachineTimers } from "../system/clock.ts";
import type { DirectoryLock } from "../system/directory-lock.ts";
import { NodeDisk, openingWith } from "../system/disk.ts";
import { readMemorySync } from "../system/memory-gauge.ts";
import { descriptorLimit } from "../system/process-stats.ts";
import { MachineRandom } from "../system/random.ts";
import type { CertificateGate } from "../tls/certificate-gate.ts";
import { Credentials, type PortCredentials } from "../tls/credentials.ts";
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
