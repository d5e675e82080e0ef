/** Mocks cluster DNS and kube-proxy, based on the EndpointSlices that the real controller creates for each Service. */
import { createSocket, type Socket as UdpSocket } from "node:dgram";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import type { ControlPlane } from "./control-plane.ts";
import type { EndpointSlice } from "./objects.ts";

export const DOMAIN = "cluster.local";
const HEADER_BYTES = 12;
const TYPE_A = 1;
const ANSWER = 0x8580;
const NO_SUCH_NAME = 3;

export class Services {
  readonly #plane: ControlPlane;
  readonly #dns: UdpSocket = createSocket("udp4");
  readonly #proxies: Server[] = [];
  readonly #connections: Set<Socket> = new Set();
  #slices: ReadonlyMap<string, EndpointSlice> = new Map();
  #turn = 0;

  constructor(plane: ControlPlane) {
    this.#plane = plane;
    this.#dns.on("message", (query, { port, address }) => this.#dns.send(this.#answer(query), port, address));
    this.#dns.bind(53, plane.address);
  }

  async start(): Promise<void> {
    this.#slices = await this.#plane.mirror("/apis/discovery.k8s.io/v1/endpointslices");
  }

  /** Returns the ready addresses of a Service or of one of its pods, by its full name. */
  #addressesOf(name: string): string[] {
    return [...this.#slices.values()].flatMap(({ metadata, endpoints }) => {
      const service = `${metadata.labels!["kubernetes.io/service-name"]}.${metadata.namespace}.svc.${DOMAIN}`;
      return (endpoints ?? [])
        .filter(({ hostname, conditions }) => conditions.ready && [service, `${hostname}.${service}`].includes(name))
        .flatMap(({ addresses }) => addresses);
    });
  }

  /** Resolves with a port of 127.0.0.1 that leads to `port` of the Service's ready pods, each connection to the next one. */
  async proxy(service: string, namespace: string, port: number): Promise<number> {
    const proxy = createServer({ noDelay: true }, (client) => {
      const ready = this.#addressesOf(`${service}.${namespace}.svc.${DOMAIN}`);
      if (ready.length === 0) return void client.destroy();
      const host = ready[this.#turn++ % ready.length]!;
      const pod = connect({ host, port, noDelay: true });
      this.#connections.add(pod);
      pod.on("close", () => this.#connections.delete(pod));
      for (const [from, to] of [
        [client, pod],
        [pod, client],
      ] as const) {
        from
          .on("error", () => {})
          .on("close", () => to.destroy())
          .pipe(to);
      }
    });
    this.#proxies.push(proxy);
    await once(proxy.listen(0, "127.0.0.1"), "listening");
    return (proxy.address() as AddressInfo).port;
  }

  close(): void {
    this.#dns.close();
    for (const proxy of this.#proxies) proxy.close();
    for (const connection of this.#connections) connection.destroy();
  }

  /** RFC 1035, section 4.1: the header, the question as it came, and a record for each address. */
  #answer(query: Buffer): Buffer {
    const labels: string[] = [];
    let at = HEADER_BYTES;
    for (; query[at]! > 0; at += query[at]! + 1) labels.push(query.toString("latin1", at + 1, at + 1 + query[at]!));
    const known = this.#addressesOf(labels.join(".").toLowerCase());
    const addresses = query.readUInt16BE(at + 1) === TYPE_A ? known : [];
    const head = Buffer.from(query.subarray(0, at + 5)).fill(0, 6, HEADER_BYTES);
    head.writeUInt16BE(ANSWER | (known.length === 0 ? NO_SUCH_NAME : 0), 2);
    head.writeUInt16BE(addresses.length, 6);
    // The answer record: a pointer to the question's name, type A, class IN, TTL 0, and 4 bytes of data.
    const record = [0xc0, HEADER_BYTES, 0, TYPE_A, 0, 1, 0, 0, 0, 0, 0, 4];
    return Buffer.concat([head, ...addresses.map((each) => Buffer.from([...record, ...each.split(".").map(Number)]))]);
  }
}
