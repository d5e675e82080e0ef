/** A Unix datagram socket on which a test listens as systemd does. Node has no such sockets, so libc is called. */
import { closeSync } from "node:fs";
import koffi from "koffi";
import { socketAddress } from "../../packages/host/src/system/libc.ts";
import { until } from "./processes.ts";

const AF_UNIX = 1;
const SOCK_DGRAM = 2;
const SOCK_CLOEXEC = 0o2000000;
const MSG_DONTWAIT = 0x40;
const MESSAGE_MAX_BYTES = 4096;

const libc = koffi.load(null);
const openSocket = libc.func("int socket(int domain, int type, int protocol)");
const bind = libc.func("int bind(int socket, const void *address, uint32_t address_length)");
const receive = libc.func("long recv(int socket, void *buffer, size_t length, int flags)");

export class NotifySocket {
  /** The text of each datagram received so far. */
  readonly messages: string[] = [];
  readonly #socket: number;

  /** `address`: a path, or "@" and a name without a file. */
  constructor(address: string) {
    const name = socketAddress(address);
    this.#socket = openSocket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0) as number;
    if (bind(this.#socket, name, name.length) !== 0) throw new Error(`cannot bind ${address}: errno ${koffi.errno()}`);
  }

  /** Waits for a datagram that has this line. */
  async untilReceived(line: string): Promise<void> {
    await until(`the service manager hears ${line}`, () => {
      this.read();
      return this.messages.some((message) => message.split("\n").includes(line));
    });
  }

  /** Reads all pending datagrams into `messages`. */
  read(): void {
    const buffer = Buffer.alloc(MESSAGE_MAX_BYTES);
    for (;;) {
      const length = receive(this.#socket, buffer, buffer.length, MSG_DONTWAIT) as number;
      if (length < 0) return;
      this.messages.push(buffer.toString("utf8", 0, length));
    }
  }

  close(): void {
    closeSync(this.#socket);
  }
}
