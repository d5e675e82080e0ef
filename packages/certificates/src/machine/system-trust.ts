/** This machine's authorities, read when they are first needed and then kept: for whom nobody has said whom to trust. */
import { CaPool } from "../ca-pool.ts";
import {
  bundledCas,
  type CaLocations,
  DEFAULT_CA_LOCATIONS,
  type Environment,
  isChosen,
  systemCas,
} from "./system-cas.ts";

export class SystemTrust {
  readonly #environment: Environment;
  readonly #locations: CaLocations;
  #accepting: CaPool | null = null;
  #dialling: CaPool | null = null;

  constructor(environment: Environment = process.env, locations: CaLocations = DEFAULT_CA_LOCATIONS) {
    this.#environment = environment;
    this.#locations = locations;
  }

  /** Trusted for clients and members that connect to us. Empty if the machine trusts no authority. */
  get accepting(): CaPool {
    this.#accepting ??= CaPool.readable(systemCas(this.#environment, this.#locations));
    return this.#accepting;
  }

  /**
   * Trusted for servers that we dial. If the machine has none, as in small container images, those that come with Node, and
   * NODE_EXTRA_CA_CERTS adds to them.
   */
  get dialling(): CaPool {
    this.#dialling ??= this.#isBare()
      ? CaPool.readable([...bundledCas(), ...systemCas(this.#environment, this.#locations)])
      : this.accepting;
    return this.#dialling;
  }

  #isBare(): boolean {
    const { NODE_EXTRA_CA_CERTS: extra } = this.#environment;
    if (isChosen(this.#environment)) return false;
    if (!extra) return this.accepting.isEmpty;
    const own = { ...this.#environment, NODE_EXTRA_CA_CERTS: undefined };
    return CaPool.readable(systemCas(own, this.#locations)).isEmpty;
  }
}
