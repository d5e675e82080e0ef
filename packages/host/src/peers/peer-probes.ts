/**
 * The network probes with which lifecycle/src/disaster-recovery/surviving-members.ts determines what is running at a peer URL.
 */
import { connect, type Socket } from "node:net";
import type { PeerProbes } from "@quorate/lifecycle/disaster-recovery/surviving-members";
import { isTls, parseUrls, type ServiceUrl } from "@quorate/membership";
import { ioTimeout, type Timers } from "@quorate/platform";
import { WAITING_NAME } from "../config/address-flag.ts";
import type { PeerClient } from "./peer-client.ts";

const RESPONSE_TIMEOUT_MS = 1_000;

export function peerProbesOf(client: Pick<PeerClient, "members" | "report">, timers: Timers): PeerProbes {
  return {
    isListening: (url) => isListening(url, timers),
    members: (url) => client.members([url], RESPONSE_TIMEOUT_MS),
    hangsUp: (url) => hangsUp(url, timers),
    isWaitingToJoin: (url) => isWaitingToJoin(url, timers),
    report: async (url, id, clusterId) => {
      const outcome = await client.report({ id, peerUrls: [url] }, clusterId, RESPONSE_TIMEOUT_MS);
      return outcome.kind === "reported" ? outcome.report : null;
    },
  };
}

/**
 * Detects a machine that has lost its data and is waiting to join (bootstrap/pre-join-listeners.ts), by the common name
 * in its certificate.
 */
async function isWaitingToJoin(text: string, timers: Timers): Promise<boolean> {
  const [url] = parseUrls(text) as [ServiceUrl];
  if (!isTls(url) || url.path !== "") return false;
  const { inspectCertificates } = await import("@quorate/certificates/machine");
  const socket = connect({ host: url.host || "localhost", port: url.port });
  const timer = ioTimeout(timers, RESPONSE_TIMEOUT_MS, () => socket.destroy(new Error("no answer in time")));
  // Without a certificate, the machine is not known to have lost its data.
  const [own] = await inspectCertificates(socket, url.host).catch(() => []);
  timer.cancel();
  return own?.subject.endsWith(`CN=${WAITING_NAME}`) === true;
}

function hangsUp(url: string, timers: Timers): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connectTo(url).resume();
    const timer = ioTimeout(timers, RESPONSE_TIMEOUT_MS, () => {
      resolve(false);
      socket.destroy();
    });
    socket.on("error", () => {});
    socket.on("close", () => {
      timer.cancel();
      resolve(socket.bytesRead === 0);
    });
  });
}

function connectTo(text: string): Socket {
  const [url] = parseUrls(text) as [ServiceUrl];
  return connect(url.path === "" ? { host: url.host || "localhost", port: url.port } : { path: url.path });
}

function isListening(url: string, timers: Timers): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connectTo(url);
    const timer = ioTimeout(timers, RESPONSE_TIMEOUT_MS, () => socket.destroy());
    socket.on("error", () => {});
    socket.on("connect", () => {
      resolve(true);
      socket.destroy();
    });
    socket.on("close", () => {
      timer.cancel();
      resolve(false);
    });
  });
}
