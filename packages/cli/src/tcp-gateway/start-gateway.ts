/**
 * Implements `quorate gateway start`: etcd's gateway, a TCP proxy that gives a host's clients a single address for the
 * cluster. It is stateless, so a signal simply terminates it. It is unrelated to the package `gateway`, which is a
 * member's HTTP API.
 */
import { networkInterfaces } from "node:os";
import { ZapLog } from "@quorate/host/log/zap-log";
import { MachineClock, MachineTimers } from "@quorate/host/system/clock";
import { machineNames } from "@quorate/host/system/dns";
import { descriptorLimit } from "@quorate/host/system/process-stats";
import { MachineRandom } from "@quorate/host/system/random";
import { ServiceManager } from "@quorate/host/system/systemd-notify";
import { addressText, type GatewayEndpoint } from "./balancer.ts";
import { checkEndpoints, discoverEndpoints, GatewayError } from "./endpoints.ts";
import { TcpProxy } from "./tcp-proxy.ts";

export interface GatewayOptions {
  /** The host name or IP address to listen on, or "" for all addresses. */
  readonly listenHost: string;
  readonly listenPort: number;
  /** The endpoints to use if discovery is disabled or finds no acceptable endpoint. */
  readonly endpoints: readonly GatewayEndpoint[];
  readonly retryDelayMs: number;
  /** The domain of the SRV records, or "" to disable discovery. */
  readonly discoveryDomain: string;
  readonly discoveryName: string;
  readonly isDiscoveryInsecure: boolean;
  /** The CA file for verifying discovered endpoints, or "" to skip verification. */
  readonly trustedCaFile: string;
}

/** The gateway's connection limit, which equals the default of a member's --max-client-connections. */
const CONNECTIONS_MAX = 32_768;
/** The file descriptors reserved for Node itself, DNS and probes. */
const DESCRIPTORS_RESERVED = 64;

/**
 * Starts the gateway, which runs until the process exits. Resolves when it accepts connections. Rejects with an error
 * that has a `kind`.
 */
export async function startGateway(options: GatewayOptions): Promise<void> {
  const clock = new MachineClock();
  const timers = new MachineTimers();
  // A closed stderr pipe must not crash the gateway.
  process.stderr.on("error", () => {});
  const write = (line: string): void => void process.stderr.write(line);
  const log = new ZapLog({ level: "info", format: "json", clock, write }).for("gateway");
  const { listenHost, listenPort: port, retryDelayMs } = options;

  let { endpoints } = options;
  if (options.discoveryDomain !== "") {
    const { discoveryDomain: domain, discoveryName: serviceName, isDiscoveryInsecure: isInsecure } = options;
    const { ClientTls } = await import("@quorate/host/tls/client-tls");
    const trust = { certFile: null, keyFile: null, checksServer: true, wallMs: () => clock.wallMs() };
    const tls =
      options.trustedCaFile === "" || isInsecure ? null : new ClientTls({ ...trust, caFile: options.trustedCaFile });
    const found = await discoverEndpoints({ domain, serviceName, isInsecure, tls, names: machineNames, timers, log });
    if (found.length > 0) endpoints = found;
    else log.warn("discovered no usable endpoint; using --endpoints");
  } else if (options.trustedCaFile !== "") {
    log.warn("--trusted-ca-file has no effect without --discovery-srv: clients verify the members through the gateway");
  }
  if (endpoints.length === 0) throw new GatewayError("no endpoints found");
  const host = listenHost === "" ? undefined : await addressOf(listenHost);
  const ownAddresses = Object.values(networkInterfaces()).flatMap((each = []) => each.map(({ address }) => address));
  await checkEndpoints(endpoints, { host, port, ownAddresses }, machineNames);

  // Each client connection needs two file descriptors: one for the client's socket and one for the endpoint's.
  const connectionsMax = Math.max(1, Math.min(CONNECTIONS_MAX, (descriptorLimit() - DESCRIPTORS_RESERVED) / 2)) | 0;
  const proxy = new TcpProxy({ endpoints, retryDelayMs, connectionsMax, timers, random: new MachineRandom(), log });
  const bound = await proxy.listen(host, port).catch((cause: Error) => {
    throw new GatewayError(cause.message, { cause });
  });
  (await ServiceManager.find(process.env, timers, log)).ready();
  log.info("ready to proxy client requests", { endpoints: endpoints.map(addressText), address: addressText(bound) });
}

async function addressOf(listenHost: string): Promise<string> {
  try {
    return (await machineNames.addresses(listenHost))[0]!;
  } catch (cause) {
    throw new GatewayError(`failed to resolve listen host: ${listenHost}`, { cause });
  }
}
