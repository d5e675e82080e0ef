/** What an unfit member and its clients tell each other. */

/**
 * The message, with the code Unavailable, by which an unfit member refuses a request that it has not proposed. It is the
 * text after which etcd's Go client retries even a write.
 */
export const UNFIT_REFUSAL = "there is no connection available";

/** What {@link UNFIT_REFUSAL} means, for people. */
export const UNFIT_EXPLANATION =
  "the member is unfit and refuses requests: use another member (`quorate cluster status` shows the cause)";

/**
 * The metadata by which Quorate's client says that it understands {@link UNFIT_REFUSAL}. Up to 1.2.0, the client takes
 * that refusal of a write for an unknown outcome.
 */
export const KNOWS_UNFIT = "quorate-failover";

/**
 * An unfit member refuses this many logins or keep-alive streams in a row on one connection, and serves the next if it
 * can. A client with three endpoints seldom comes back to the same one that often.
 */
export const UNFIT_REFUSALS_MAX = 4;
