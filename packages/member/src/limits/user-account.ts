import { type AuthStore, BARRED_TERMS, type UserTerms } from "@quorate/auth";
import { holderName } from "@quorate/platform";
import { Allowance } from "./allowance.ts";
import { RecentRate, RequestBucket } from "./rates.ts";

/** What a member keeps about one user: the user's terms, and what the replicated state does not show of its use. */
export class UserAccount {
  readonly name: string;
  /** The name under which the user holds leases and watchers. */
  readonly holder: string;
  readonly requests: Allowance;
  readonly watches: Allowance;
  readonly leases: Allowance;
  /** The requests that were admitted. They are counted only while they are limited. */
  readonly admitted: RecentRate = new RecentRate();
  readonly refused: RecentRate = new RecentRate();
  terms: UserTerms = BARRED_TERMS;
  /** Null if the user's requests are not limited. */
  bucket: RequestBucket | null = null;
  #authRevision = -1;

  constructor(name: string) {
    this.name = name;
    this.holder = holderName({ user: name, address: "" });
    this.requests = new Allowance("requests", "user", name);
    this.watches = new Allowance("watches", "user", name);
    this.leases = new Allowance("leases", "user", name);
  }

  /** True if users or roles have changed since the last {@link update}. Hot path. */
  isOutdated(auth: AuthStore): boolean {
    return auth.revision !== this.#authRevision;
  }

  update(auth: AuthStore, nowMs: number): void {
    this.#authRevision = auth.revision;
    this.terms = auth.termsOf(this.name);

    const { limits } = this.terms;
    this.requests.setMax(limits.requests);
    this.watches.setMax(limits.watches);
    this.leases.setMax(limits.leases);

    if (limits.requests === undefined) this.bucket = null;
    else if (limits.requests !== this.bucket?.perSecond) this.bucket = new RequestBucket(limits.requests, nowMs);
  }
}
