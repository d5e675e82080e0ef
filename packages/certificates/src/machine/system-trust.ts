/** This machine's authorities, read when they are first needed and then kept: for whom nobody has said whom to trust. */
import { Authorities } from "../ca-pool.ts";
import {
  bundledAuthorities,
  type Environment,
  isChosen,
  type Places,
  systemAuthorities,
  USUAL_PLACES,
} from "./system-cas.ts";

export class SystemTrust {
  readonly #environment: Environment;
  readonly #places: Places;
  #accepting: Authorities | null = null;
  #dialling: Authorities | null = null;

  constructor(environment: Environment = process.env, places: Places = USUAL_PLACES) {
    this.#environment = environment;
    this.#places = places;
  }

  /** Trusted for clients and members that connect to us. Empty if the machine trusts no authority. */
  get accepting(): Authorities {
    this.#accepting ??= Authorities.readable(systemAuthorities(this.#environment, this.#places));
    return this.#accepting;
  }

  /**
   * Trusted for servers that we dial. If the machine has none, as in small container images, those that come with Node, and
   * NODE_EXTRA_CA_CERTS adds to them.
   */
  get dialling(): Authorities {
    this.#dialling ??= this.#isBare()
      ? Authorities.readable([...bundledAuthorities(), ...systemAuthorities(this.#environment, this.#places)])
      : this.accepting;
    return this.#dialling;
  }

  #isBare(): boolean {
    const { NODE_EXTRA_CA_CERTS: extra } = this.#environment;
    if (isChosen(this.#environment)) return false;
    if (!extra) return this.accepting.isEmpty;
    const own = { ...this.#environment, NODE_EXTRA_CA_CERTS: undefined };
    return Authorities.readable(systemAuthorities(own, this.#places)).isEmpty;
  }
}
