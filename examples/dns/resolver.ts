/**
 * Which records answer a question, by the rules of CoreDNS' etcd plugin: a name has the services at all names below it, and the host of
 * a service is an address or an alias.
 */
import { CodecError } from "@quorate/client";
import type { Answer, Question, RecordType } from "dns-packet";
import { isWithin, plain, withoutLabels } from "./names.ts";
import { ofOneGroup, once, piecesOf, weightsOf } from "./records.ts";
import { isAddress, typeOf } from "./service.ts";
import type { NamedService, ServiceDirectory } from "./service-directory.ts";

export const RCODES = { ok: 0, failure: 2, noSuchName: 3, notImplemented: 4, refused: 5 } as const;

export interface Resolution {
  readonly rcode: number;
  readonly answers?: readonly Answer[];
  readonly authorities?: readonly Answer[];
  readonly additionals?: readonly Answer[];
}

type Records = Pick<Resolution, "answers" | "additionals">;

/** What was found on the way from alias to alias. */
interface Trail {
  readonly records: Answer[];
  /** The names that were looked at, and whether there are records. */
  readonly names: Map<string, boolean>;
}

/** One answer leads to no more names than that. */
const NAMES_MAX = 1_000;
/** How long others may remember that there is nothing, in seconds. */
const NOTHING_TTL_S = 30;

export class Resolver {
  readonly #directory: ServiceDirectory;
  readonly #zones: readonly string[];

  /** `zones` are the names that are answered for, with all below them, such as `example.local`. */
  constructor(directory: ServiceDirectory, zones: readonly string[]) {
    this.#directory = directory;
    this.#zones = zones.map(plain).sort((a, b) => b.length - a.length);
  }

  resolve({ name, type }: Question): Resolution {
    const zone = this.#zoneOf(name);
    if (zone === undefined) return { rcode: RCODES.refused };
    const authorities = [this.#authority(zone)];
    if (type === "SOA") return { rcode: RCODES.ok, answers: authorities };
    try {
      const services = this.#services(name, type);
      if (services === undefined) return { rcode: RCODES.noSuchName, authorities };
      const records = this.#records(name, type, services);
      return records.answers?.length ? { rcode: RCODES.ok, ...records } : { rcode: RCODES.ok, authorities };
    } catch (error) {
      // What was stored is no service, and an answer without it would not be whole.
      if (!(error instanceof CodecError)) throw error;
      return { rcode: RCODES.failure, authorities };
    }
  }

  #zoneOf(name: string): string | undefined {
    return this.#zones.find((zone) => isWithin(name, zone));
  }

  #authority(zone: string): Answer {
    const data = {
      mname: `ns.dns.${zone}`,
      rname: `hostmaster.${zone}`,
      serial: this.#directory.revision % 2 ** 32,
      refresh: 7_200,
      retry: 1_800,
      expire: 86_400,
      minimum: NOTHING_TTL_S,
    };
    return { name: zone, type: "SOA", ttl: NOTHING_TTL_S, data };
  }

  /** The services that a question is about. Undefined if there is no such name. */
  #services(name: string, type: RecordType): NamedService[] | undefined {
    const services = this.#find(plain(name), type);
    return services && ofOneGroup(services.filter(({ host, text }) => host !== "" || (type === "TXT" && text !== "")));
  }

  #find(name: string, type: RecordType): NamedService[] | undefined {
    if (type === "CNAME" || type === "PTR") return this.#directory.at(name);
    if (!this.#zones.includes(name)) return this.#directory.below(name);
    // Everything is below a zone's own name, so what belongs to that name alone has places of its own.
    if (type === "NS") return this.#directory.below(`ns.dns.${name}`);
    const own = type === "A" || type === "AAAA" ? this.#directory.below(`apex.dns.${name}`) : undefined;
    return own ?? this.#directory.below(name);
  }

  #records(name: string, type: RecordType, services: readonly NamedService[]): Records {
    switch (type) {
      case "A":
      case "AAAA":
      case "TXT": {
        const trail: Trail = { records: [], names: new Map() };
        this.#follow(name, type, services, trail);
        return { answers: once(trail.records) };
      }
      case "CNAME":
      case "PTR": {
        const aliases = services.filter((service) => !isAddress(service));
        return { answers: aliases.map(({ ttl, host }) => ({ name, type, ttl, data: host })) };
      }
      case "SRV": {
        const weights = weightsOf(services);
        const open = services.filter(({ port }) => port !== -1);
        return this.#pointers(open, (service, target) => {
          const { ttl, priority, port } = service;
          return {
            name,
            type,
            ttl,
            data: { priority: priority & 0xffff, weight: weights(service), port: port & 0xffff, target },
          };
        });
      }
      case "MX": {
        const mail = services.filter((service) => service.mail);
        return this.#pointers(mail, ({ ttl, priority }, exchange) => {
          return { name, type, ttl, data: { preference: priority & 0xffff, exchange } };
        });
      }
      case "NS": {
        if (!this.#zones.includes(plain(name))) return {};
        return this.#pointers(services.filter(isAddress), ({ ttl }, data) => ({ name, type, ttl, data }));
      }
      default:
        return {};
    }
  }

  /** Records that name another host, and its addresses. A service that has only an address is a host by its own name. */
  #pointers(services: readonly NamedService[], toRecord: (service: NamedService, host: string) => Answer): Records {
    const answers: Answer[] = [];
    const trail: Trail = { records: [], names: new Map() };
    for (const service of services) {
      const type = typeOf(service);
      if (type === "TXT") continue;
      const host = withoutLabels(type === "CNAME" ? service.host : service.name, service.targetstrip);
      answers.push(toRecord(service, host));
      if (type === "CNAME") this.#leadsOn(host, "A", trail);
      else trail.records.push({ name: host, type, ttl: service.ttl, data: service.host });
    }
    return { answers: once(answers), additionals: once(trail.records) };
  }

  /** Adds the records of a type that a name's services give, and those behind its aliases. Returns whether there are any. */
  #follow(name: string, type: "A" | "AAAA" | "TXT", services: readonly NamedService[], trail: Trail): boolean {
    const { records, names } = trail;
    let hasRecords = false;
    // An alias that leads back here leads nowhere.
    names.set(plain(name), false);
    for (const service of services) {
      const { host, text, ttl } = service;
      const kind = typeOf(service);
      if (kind === type) {
        records.push({ name, type, ttl, data: type === "TXT" ? piecesOf(text) : host } as Answer);
        hasRecords = true;
      } else if (kind === "CNAME" && !isWithin(host, name)) {
        records.push({ name, type: "CNAME", ttl, data: host });
        if (this.#zoneOf(host) === undefined || this.#leadsOn(host, type, trail)) hasRecords = true;
        else records.pop();
      }
    }
    names.set(plain(name), hasRecords);
    return hasRecords;
  }

  /** The same for a name that was met on the way. */
  #leadsOn(name: string, type: "A" | "AAAA" | "TXT", trail: Trail): boolean {
    const known = trail.names.get(plain(name));
    if (known !== undefined) return known;
    if (this.#zoneOf(name) === undefined || trail.names.size === NAMES_MAX) return false;
    return this.#follow(name, type, this.#services(name, type) ?? [], trail);
  }
}
