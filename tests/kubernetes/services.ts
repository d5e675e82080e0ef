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
  #addresses: ReadonlyMap<string, readonly string[]> = new Map();
  #turn = 0;

  constructor(plane: ControlPlane) {
    this.#plane = plane;
    this.#dns.on("message", (query, { port, address }) => this.#dns.send(this.#answer(query), port, address));
    this.#dns.bind(53, plane.address);
  }

  async refresh(): Promise<void> {
    const addresses = new Map<string, string[]>();
    for (const { metadata, endpoints } of await this.#plane.list<EndpointSlice>(
      "/apis/discovery.k8s.io/v1/endpointslices",
    )) {
      const service = `${metadata.labels!["kubernetes.io/service-name"]}.${metadata.namespace}.svc.${DOMAIN}`;
      for (const { addresses: own, hostname, conditions } of endpoints ?? []) {
        if (!conditions.ready) continue;
        addresses.set(service, [...(addresses.get(service) ?? []), ...own]);
        if (hostname !== undefined) addresses.set(`${hostname}.${service}`, [...own]);
      }
    }
    this.#addresses = addresses;
  }

  /** Resolves with a port of 127.0.0.1 that leads to `port` of the Service's ready pods, each connection to the next one. */
  async proxy(service: string, namespace: string, port: number): Promise<number> {
    const proxy = createServer({ noDelay: true }, (client) => {
      const ready = this.#addresses.get(`${service}.${namespace}.svc.${DOMAIN}`);
      if (ready === undefined) return void client.destroy();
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
    const known = this.#addresses.get(labels.join(".").toLowerCase());
    const addresses = query.readUInt16BE(at + 1) === TYPE_A ? (known ?? []) : [];
    const head = Buffer.from(query.subarray(0, at + 5)).fill(0, 6, HEADER_BYTES);
    head.writeUInt16BE(ANSWER | (known === undefined ? NO_SUCH_NAME : 0), 2);
    head.writeUInt16BE(addresses.length, 6);
    // The answer record: a pointer to the question's name, type A, class IN, TTL 0, and 4 bytes of data.
    const record = [0xc0, HEADER_BYTES, 0, TYPE_A, 0, 1, 0, 0, 0, 0, 0, 4];
    return Buffer.concat([head, ...addresses.map((each) => Buffer.from([...record, ...each.split(".").map(Number)]))]);
  }
}
