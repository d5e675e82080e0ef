/** The system's trusted CAs, loaded lazily and cached. Used when no CA is configured. */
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

  /** The CAs trusted for incoming connections from clients and members. Empty if the system trusts no CA. */
  get accepting(): CaPool {
    this.#accepting ??= CaPool.readable(systemCas(this.#environment, this.#locations));
    return this.#accepting;
  }

  /**
   * The CAs trusted for outgoing connections. If the system has none, as in small container images, these are Node's
   * bundled CAs plus NODE_EXTRA_CA_CERTS.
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
