/** A Unix datagram socket on which a test listens as systemd does. Node has no such sockets, so libc is called. */
import { closeSync } from "node:fs";
import { errnoReader, libc } from "../../packages/host/src/system/libc.ts";
import { socketAddress } from "../../packages/host/src/system/unix-datagrams.ts";
import { until } from "./processes.ts";

const AF_UNIX = 1;
const SOCK_DGRAM = 2;
const SOCK_CLOEXEC = 0o2000000;
const MSG_DONTWAIT = 0x40;
const MESSAGE_MAX_BYTES = 4096;

const { socket, bind, recv } = libc({
  socket: { arguments: ["int32", "int32", "int32"], return: "int32" },
  bind: { arguments: ["int32", "pointer", "uint32"], return: "int32" },
  recv: { arguments: ["int32", "pointer", "uint64", "int32"], return: "int64" },
});

export class NotifySocket {
  /** The text of each datagram received so far. */
  readonly messages: string[] = [];
  readonly #socket: number;

  /** `address`: a path, or "@" and a name without a file. */
  constructor(address: string) {
    const name = socketAddress(address);
    this.#socket = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    const lastError = errnoReader();
    if (bind(this.#socket, name, name.length) !== 0) throw new Error(`cannot bind ${address}: ${lastError().message}`);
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
      const length = Number(recv(this.#socket, buffer, BigInt(buffer.length), MSG_DONTWAIT));
      if (length < 0) return;
      this.messages.push(buffer.toString("utf8", 0, length));
    }
  }

  close(): void {
    closeSync(this.#socket);
  }
}
