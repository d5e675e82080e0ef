/**
 * Logs why a member cannot start: a line "cannot start: …" with the cause and what the operator can do about it.
 * Normally that is the last log line. If bootstrapping from etcd's flags failed, etcd's line "discovery failed"
 * follows, because tools wait for it.
 */

import { networkInterfaces } from "node:os";
import type { Config } from "@quorate/host/config/config";
import { isWildcard } from "@quorate/host/config/listen-urls";
import { formatAdvice } from "@quorate/host/data-directory/salvage-advice";
import type { ZapLog } from "@quorate/host/log/zap-log";
import { portOwnerOf } from "@quorate/host/system/port-owner";
import { UNREACHABLE_JOINER } from "@quorate/lifecycle/bootstrap/operator-advice";
import { BootstrapError } from "@quorate/member";
import type { ServiceUrl } from "@quorate/membership";
import { lacksSpace } from "@quorate/platform";
import { ListenError } from "../http/listener.ts";

export function logStartupError(error: unknown, config: Config, log: ZapLog): void {
  if ((error as { kind?: string }).kind === "Discovery") {
    log.warn("failed to bootstrap; discovery token was already used", { error });
    log.warn("do not reuse discovery token; generate a new one to bootstrap a cluster");
    return;
  }
  const explanation = `cannot start: ${explain(error, config)}`;
  if (error instanceof BootstrapError && config.builtInCa === null && !config.observes) {
    log.error(explanation);
    log.fatal("discovery failed", { error });
  } else log.fatal(explanation, { error });
}

/** Returns a one-line description of a startup error, with advice for the operator if there is any. */
export function explain(error: unknown, config: Config): string {
  if (error instanceof ListenError) return explainListen(error, config);
  const { message, advice, code, path } = error as NodeJS.ErrnoException & { advice?: string };
  if (advice !== undefined) return advice;
  if (config.builtInCa !== null && message.startsWith(UNREACHABLE_JOINER)) return `${message}. ${reachAdvice(config)}`;
  const ifCorrupt = formatAdvice(error, config);
  if (ifCorrupt !== null) return `${message}; ${ifCorrupt}`;
  if (lacksSpace(error)) return `${message}. ${spaceAdvice(config)}`;
  if (code !== undefined && path?.startsWith(config.dataDirectory) === true)
    return `the data directory cannot be used (--data-dir=${config.dataDirectory}): ${message}`;
  const flag = flagOfFileIn(message, config);
  return flag === null || isImplied(flag, config) ? message : `${message} (--${flag})`;
}

function spaceAdvice({ dataDirectory, walDirectory }: Config): string {
  const directories = walDirectory.startsWith(`${dataDirectory}/`)
    ? dataDirectory
    : `${dataDirectory} and ${walDirectory}`;
  return (
    `Nothing that was acknowledged is lost. Free 20 MB and 16 inodes for ${directories} (see df, df -i and quota): enlarge the volume, ` +
    "delete files of other programs, or move the directory to a larger volume; delete nothing inside it. Then start again, and run " +
    '"quorate cluster status"'
  );
}

function isImplied(flag: string, { builtInCa }: Config): boolean {
  return builtInCa?.impliedFlags.includes(flag) === true;
}

/** Returns the flags that make a member behind NAT listen on all addresses while it still advertises --address. */
function natFlags(config: Config): string {
  const flags = {
    "listen-peer-urls": config.listenPeerUrls,
    "listen-client-urls": config.listenClientUrls,
  };
  const { host } = config.builtInCa!;
  const everywhere = (url: ServiceUrl): string =>
    url.host === host ? `${url.scheme}://${host.includes(":") ? "[::]" : "0.0.0.0"}:${url.port}` : url.text;
  // All addresses include the loopback one.
  const isCovered = (url: ServiceUrl): boolean => url.scheme === "https" && url.host === "127.0.0.1";
  return Object.entries(flags)
    .filter(([, urls]) => urls.some((url) => url.host === host))
    .map(
      ([flag, urls]) =>
        `--${flag} ${urls
          .filter((url) => !isCovered(url))
          .map(everywhere)
          .join()}`,
    )
    .join(" ");
}

/** Returns advice for a joining member that can reach the cluster but is unreachable from it. */
function reachAdvice(config: Config): string {
  const { host } = config.builtInCa!;
  const chosen = isImplied("address", config) ? `The address ${host} was detected` : `--address is ${host}`;
  const listen = natFlags(config);
  return (
    `${chosen}, and this machine has ${ownAddresses()}. Open the port in the firewall, or give --address the address at which the members ` +
    `reach this machine${listen === "" ? "" : `; if NAT forwards that address to this machine, also add ${listen}`}`
  );
}

function explainListen({ url, code, message }: ListenError, config: Config): string {
  const flag = flagOfUrl(url, config);
  const isGiven = !isImplied(flag, config);
  const where = `${url.path === "" ? `port ${url.port}` : url.path} (${isGiven ? `--${flag}=` : ""}${url.text})`;
  switch (code) {
    case "EADDRINUSE": {
      const advertise = flag === "listen-peer-urls" ? "initial-advertise-peer-urls" : "advertise-client-urls";
      const how = isGiven ? "" : ` (--${flag} and --${advertise} choose other ports)`;
      return `${where} is taken by ${describePortOwner(url, config)}${how}`;
    }
    case "EADDRNOTAVAIL":
      if (!isGiven && url.host === config.builtInCa?.host) {
        return (
          `this machine does not have the address of --address=${url.host}; it has ${ownAddresses()}. Give --address the one at which the ` +
          `others reach this machine. If NAT forwards ${url.host} to this machine, keep it and add ${natFlags(config)}`
        );
      }
      return `this machine does not have the address of --${flagOfUrl(url, config)}=${url.text}; it has ${ownAddresses()}`;
    case "EACCES":
      return `this user may not listen on ${where}${
        url.path === "" ? "; ports below 1024 need root or the capability CAP_NET_BIND_SERVICE" : ""
      }`;
    default:
      return message;
  }
}

function describePortOwner(url: ServiceUrl, config: Config): string {
  const holder = portOwnerOf(url.path === "" ? { port: url.port } : { path: url.path });
  if (holder?.pid === process.pid) return "another server in this process: listen elsewhere";
  if (holder !== null) return `process ${holder.pid} (${holder.program}): stop that, or listen elsewhere`;
  const other = listenUrls(config).find(([, each]) => each !== url && isSameAddress(each, url));
  if (other !== undefined)
    return `this member itself, for --${other[0]}=${other[1].text}: choose another port for one of them`;
  if (process.platform !== "linux") {
    const socket = url.path === "" ? `-iTCP:${url.port} -sTCP:LISTEN` : "-U";
    return `another process: listen elsewhere, or find it with lsof -nP ${socket}`;
  }
  return "another process, which this user may not look at: listen elsewhere, or find it as root with ss -ltnp";
}

function isSameAddress(a: ServiceUrl, b: ServiceUrl): boolean {
  return a.path === b.path && a.port === b.port && (a.host === b.host || isWildcard(a) || isWildcard(b));
}

function ownAddresses(): string {
  const all = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
  return all.map(({ address }) => address).join(", ");
}

function flagOfUrl(url: ServiceUrl, config: Config): string {
  return listenUrls(config).find(([, each]) => each === url)?.[0] ?? "listen-client-urls";
}

function listenUrls(config: Config): (readonly [flag: string, url: ServiceUrl])[] {
  const flags = {
    "listen-client-urls": config.listenClientUrls,
    "listen-client-http-urls": config.listenClientHttpUrls,
    "listen-metrics-urls": config.listenMetricsUrls,
    "listen-peer-urls": config.listenPeerUrls,
  };
  return Object.entries(flags).flatMap(([flag, urls]) => urls.map((url) => [flag, url] as const));
}

/** Returns the flag of the TLS file that `message` refers to, or null if it refers to none. */
function flagOfFileIn(message: string, { tls, peerTls }: Config): string | null {
  const files: readonly (readonly [flag: string, file: string | null | undefined])[] = [
    ["cert-file", tls.keyPair?.certFile],
    ["key-file", tls.keyPair?.keyFile],
    ["client-cert-file", tls.dialKeyPair?.certFile],
    ["client-key-file", tls.dialKeyPair?.keyFile],
    ["trusted-ca-file", tls.trustedCaFile],
    ["client-crl-file", tls.crlFile],
    ["peer-cert-file", peerTls.keyPair?.certFile],
    ["peer-key-file", peerTls.keyPair?.keyFile],
    ["peer-client-cert-file", peerTls.dialKeyPair?.certFile],
    ["peer-client-key-file", peerTls.dialKeyPair?.keyFile],
    ["peer-trusted-ca-file", peerTls.trustedCaFile],
    ["peer-crl-file", peerTls.crlFile],
  ];
  const found = files.find(
    ([, file]) => typeof file === "string" && message.startsWith(`cannot read TLS file ${file}:`),
  );
  return found?.[0] ?? null;
}
