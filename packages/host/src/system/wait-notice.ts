/**
 * Tells commands on this machine why a member does not serve clients. Its client port cannot: that is closed, or holds
 * connections until the member is ready, as clients of etcd expect.
 *
 * While it does not serve, the process listens on an abstract Unix socket that is named after its client port, and
 * sends its reason to any local caller. Such a socket needs no file, certificate or quorum, and ends with its process.
 * Only Linux has them; elsewhere the reason is only in the log output. Any local user can take the name, so
 * a notice is shown as an unverified quotation, and never acted on.
 */

import { connect, createServer, type Server } from "node:net";
import { networkInterfaces } from "node:os";
import { ioTimeout, type Timers } from "@quorate/platform";
import { MachineTimers } from "./clock.ts";

const NOTICE_CHARACTERS_MAX = 2000;
const READ_TIMEOUT_MS = 2000;
/** The length of `sun_path`. Only some releases of Node pad a shorter name, and would then not find each other's. */
const NAME_LENGTH = 108;

function socketNameOf(clientPort: number): string {
  return `\0quorate-waiting-${clientPort}`.padEnd(NAME_LENGTH, "-");
}

export class WaitNotice {
  #text = "";
  #server: Server | null = null;

  /** Publishes `text` until {@link withdraw}. If another member has the same port at another address, the first wins. */
  post(clientPort: number, text: string): void {
    this.#text = text;
    if (this.#server !== null || clientPort === 0 || process.platform !== "linux") return;
    this.#server = createServer((socket) => socket.on("error", () => {}).end(this.#text, () => socket.destroy()));
    this.#server.on("error", () => this.withdraw());
    this.#server.listen({ path: socketNameOf(clientPort), exclusive: true }).unref();
  }

  withdraw(): void {
    this.#server?.close();
    this.#server = null;
  }
}

/** Resolves with a quotation of the notice for this client address; null unless that is on this machine, and has one. */
export async function waitNoticeAt(
  { host, port }: { host: string; port: number },
  timers: Timers = new MachineTimers(),
): Promise<string | null> {
  if (process.platform !== "linux") return null;
  const socket = connect({ path: socketNameOf(port) });
  const timer = ioTimeout(timers, READ_TIMEOUT_MS, () => socket.destroy(new Error("i/o timeout")));
  let text = "";
  try {
    for await (const chunk of socket.setEncoding("utf8")) {
      text += chunk;
      if (text.length >= NOTICE_CHARACTERS_MAX) break;
    }
  } catch {
    return null;
  } finally {
    timer.cancel();
  }
  if (text === "" || !(await leadsToThisMachine(host))) return null;
  return `Unverified, from a process on this machine: ${JSON.stringify(text.slice(0, NOTICE_CHARACTERS_MAX))}`;
}

/** True if `host` resolves to a loopback address, or to one of this machine's interfaces. */
export async function leadsToThisMachine(host: string): Promise<boolean> {
  const own = Object.values(networkInterfaces()).flatMap((each = []) => each.map(({ address }) => address));
  // Imported lazily, because every start loads this file.
  const { lookup } = await import("node:dns/promises");
  // A name that does not resolve is no evidence for this machine, so a recovery counts as a possible drill.
  const resolved = await lookup(host, { all: true }).catch(() => []);
  return resolved.some(({ address }) => own.includes(address) || address.startsWith("127."));
}
