/**
 * Resolves a DNS question by the rules of CoreDNS's etcd plugin: a name has the services of all its subdomains, and a
 * service's host is an IP address or an alias (CNAME).
 */
import type { Answer, Question, RecordType } from "dns-packet";
import { isWithin, plain, withoutLabels } from "./names.ts";
import { ofOneGroup, once, piecesOf, weightsOf } from "./records.ts";
import { isAddress, typeOf } from "./service.ts";
import type { NamedService, ServiceDirectory } from "./service-directory.ts";

export const RCODES = { ok: 0, noSuchName: 3, notImplemented: 4, refused: 5 } as const;

export interface Resolution {
  readonly rcode: number;
  readonly answers?: readonly Answer[];
  readonly authorities?: readonly Answer[];
  readonly additionals?: readonly Answer[];
}

type Records = Pick<Resolution, "answers" | "additionals">;

/** The state of following a chain of CNAMEs. */
interface Trail {
  readonly records: Answer[];
  /** The visited names, each with whether it led to records. */
  readonly names: Map<string, boolean>;
}

/** The maximum number of names visited for one response. */
const NAMES_MAX = 1_000;
/** The TTL for negative caching, in seconds. */
const NOTHING_TTL_S = 30;

export class Resolver {
  readonly #directory: ServiceDirectory;
  readonly #zones: readonly string[];

  /** `zones` are the domains for which this resolver is authoritative, such as `example.local`. */
  constructor(directory: ServiceDirectory, zones: readonly string[]) {
    this.#directory = directory;
    this.#zones = zones.map(plain).sort((a, b) => b.length - a.length);
  }

  resolve({ name, type }: Question): Resolution {
    const zone = this.#zoneOf(name);
    if (zone === undefined) return { rcode: RCODES.refused };
    const authorities = [this.#authority(zone)];
    if (type === "SOA") return { rcode: RCODES.ok, answers: authorities };

    const services = this.#services(name, type);
    if (services === undefined) return { rcode: RCODES.noSuchName, authorities };

    const records = this.#records(name, type, services);
    return records.answers?.length ? { rcode: RCODES.ok, ...records } : { rcode: RCODES.ok, authorities };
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

  /** Returns the services that match a question; undefined if the name does not exist. */
  #services(name: string, type: RecordType): NamedService[] | undefined {
    const services = this.#find(plain(name), type);
    return services && ofOneGroup(services.filter(({ host, text }) => host !== "" || (type === "TXT" && text !== "")));
  }

  #find(name: string, type: RecordType): NamedService[] | undefined {
    if (type === "CNAME" || type === "PTR") return this.#directory.at(name);
    if (!this.#zones.includes(name)) return this.#directory.below(name);
    // The zone apex would match every key, so its own records are stored under ns.dns and apex.dns.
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

  /**
   * Builds records that point to a host (SRV, MX, NS), with the host's addresses as additional records. A service with
   * only an IP address uses its own name as the host.
   */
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

  /** Adds the records of one type for a name's services, following CNAMEs. Returns true if there are any. */
  #follow(name: string, type: "A" | "AAAA" | "TXT", services: readonly NamedService[], trail: Trail): boolean {
    const { records, names } = trail;
    let hasRecords = false;
    // Mark the name as visited, so that a CNAME loop yields no records.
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

  /** Like `#follow`, for the target of a CNAME or another pointer record. */
  #leadsOn(name: string, type: "A" | "AAAA" | "TXT", trail: Trail): boolean {
    const known = trail.names.get(plain(name));
    if (known !== undefined) return known;
    if (this.#zoneOf(name) === undefined || trail.names.size === NAMES_MAX) return false;
    return this.#follow(name, type, this.#services(name, type) ?? [], trail);
  }
}
