/** Shows whether a machine's client port admits a certificate, without the CPU time that starting a command takes. */
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { request } from "node:https";
import { json, text } from "node:stream/consumers";
import { connect, type SecureVersion } from "node:tls";
import { BuiltInCa } from "../../packages/host/src/pki/built-in-ca.ts";
import { issueClientCertificate } from "../../packages/host/src/pki/local-ca.ts";
import { until } from "../harness/processes.ts";
import type { Machine } from "./simulated-machines.ts";

/** A key and its certificate chain, as PEM. */
export interface Identity {
  readonly key: string;
  readonly cert: string;
  readonly ca: string;
}

/** Issues a client certificate on a voter's machine, as `cluster client` does. */
export function clientOf({ dataDirectory }: Machine, name: string): Identity {
  const { own, authority } = issueClientCertificate(dataDirectory, name, 3_600_000);
  return { key: own, cert: own, ca: authority };
}

/** True if the machine's certificate registry has the record of a client or observer with this name. */
export function isOnRecord({ dataDirectory }: Machine, name: string): boolean {
  return new BuiltInCa(`${dataDirectory}/authority`).registry.read().issued.some((each) => each.name === name);
}

/** Posts JSON, and resolves when the response has begun. Rejects with the connection's error. */
export async function post(url: string, body: object, identity: Partial<Identity>): Promise<IncomingMessage> {
  const sent = request(url, { method: "POST", agent: false, ...identity }).end(JSON.stringify(body));
  const [response] = (await once(sent, "response")) as [IncomingMessage];
  sent.on("error", () => {});
  return response.on("error", () => {});
}

/**
 * Resolves with the machine's first verdict on a certificate: "admitted", or the sentence that rejects it. It retries
 * while the machine does not listen or cannot check certificates yet, so it may be called before the machine starts.
 */
export function verdictAt({ address }: Machine, identity: Identity): Promise<string> {
  return until(`${address} gives a verdict`, async () => {
    try {
      const response = await post(`https://${address}:2379/v3/maintenance/status`, {}, identity);
      const said = await text(response);
      if (said.includes("cannot check certificates")) return null;
      return said.startsWith("certificate refused") ? said.trim() : "admitted";
    } catch {
      return null;
    }
  });
}

/** Makes one request over this TLS version, and offers `session` for resumption. Rejects with the connection's error. */
export async function requestOver(
  maxVersion: SecureVersion,
  { address }: Machine,
  identity: Identity,
  session?: Buffer,
): Promise<{ readonly said: string; readonly isResumed: boolean; readonly session: Buffer | undefined }> {
  const socket = connect({ host: address, port: 2379, maxVersion, ...identity, ...(session && { session }) });
  const tickets: Buffer[] = [];
  socket.on("session", (ticket: Buffer) => tickets.push(ticket));
  await once(socket, "secureConnect");
  const isResumed = socket.isSessionReused();
  socket.write(`GET /version HTTP/1.1\r\nHost: ${address}\r\nConnection: close\r\n\r\n`);
  return { said: await text(socket), isResumed, session: tickets.at(-1) };
}

/** Revokes through the route that `cluster revoke` calls, and resolves with the names of those who have not confirmed. */
export async function revoke(machine: Machine, name: string): Promise<string[]> {
  const response = await post(
    `https://${machine.address}:2380/admin/revoke`,
    { name },
    machine.certificates.tls as Identity,
  );
  const { confirmations } = (await json(response)) as { confirmations: { name: string; state: string }[] };
  return confirmations.filter(({ state }) => state !== "confirmed").map((each) => each.name);
}
