/** What an unfit member and its clients tell each other. */

/**
 * The message, with the code Unavailable, by which an unfit member refuses a request that it has not proposed. It is the
 * text after which etcd's Go client retries even a write.
 */
export const UNFIT_REFUSAL = "there is no connection available";

/** What {@link UNFIT_REFUSAL} means, for people. */
export const UNFIT_EXPLANATION =
  "the member is unfit and refuses requests: use another member (`quorate cluster status` shows the cause)";

/** The metadata by which a client says that it takes a call elsewhere after {@link UNFIT_REFUSAL}. */
export const KNOWS_UNFIT = "quorate-failover";

/**
 * A client that has nowhere else to go insists: it repeats `AuthStatus` or its login on one connection. After this many
 * refusals, an unfit member serves that connection if it can.
 */
export const UNFIT_REFUSALS_MAX = 4;
