/** The DNS listeners: UDP, and TCP for responses that are too large for UDP. */
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { createServer, isIPv6, type Socket } from "node:net";

/**
 * Returns the response to a request, or undefined to send none. `limit` is its maximum size in bytes; by default the
 * request determines it.
 */
type Respond = (request: Buffer, limit?: number) => Buffer | undefined;

const TCP_BYTES = 65_535;
const CONNECTIONS_MAX = 200;
const IDLE_MS = 10_000;

/** Resolves when both the UDP and the TCP port are open. Rejects if either is in use. */
export async function listen(address: string, port: number, respond: Respond): Promise<void> {
  const datagrams = createSocket(isIPv6(address) ? "udp6" : "udp4");
  datagrams.on("message", (request, client) => {
    // Sending to port 0 would throw and crash the server.
    if (client.port === 0) return;
    const response = respond(request);
    // Send errors are ignored, like any packet loss: the client retries.
    if (response !== undefined) datagrams.send(response, client.port, client.address, () => {});
  });
  datagrams.bind(port, address);
  await once(datagrams, "listening");

  const connections = createServer((connection) => answerOne(connection, respond));
  connections.maxConnections = CONNECTIONS_MAX;
  connections.listen({ port, host: address });
  await once(connections, "listening");
}

/** Reads one length-prefixed request, responds, and closes the connection. */
function answerOne(connection: Socket, respond: Respond): void {
  let received = Buffer.alloc(0);
  const take = (bytes: Buffer): void => {
    received = Buffer.concat([received, bytes]);
    const end = received.length < 2 ? Number.POSITIVE_INFINITY : 2 + received.readUInt16BE();
    if (received.length < end) return;
    connection.off("data", take).resume();
    const response = respond(received.subarray(2, end), TCP_BYTES);
    if (response === undefined) {
      connection.destroy();
      return;
    }
    const length = Buffer.alloc(2);
    length.writeUInt16BE(response.length);
    connection.end(Buffer.concat([length, response]));
  };
  connection.on("data", take);
  connection.on("error", () => connection.destroy());
  connection.setTimeout(IDLE_MS, () => connection.destroy());
}
