/** Creates the auth token provider that --auth-token selects, once at startup. */
import { NoTokens, SimpleTokens, type Tokens } from "@quorate/auth";
import type { BuiltInCaConfig } from "@quorate/host/config/address-flag";
import type { AuthTokenConfig } from "@quorate/host/config/auth-token";
import type { Clock, Log, Random } from "@quorate/platform";

export interface TokensDeps {
  readonly clock: Clock;
  /**
   * The random source for generating simple auth tokens. It must be unpredictable: the system's cryptographic
   * generator, except in tests.
   */
  readonly random: Random;
  readonly log: Log;
}

/** Creates the configured token provider. Rejects with JwtKeyError if the JWT keys are missing or invalid. */
export async function tokensOf(
  { authToken, builtInCa = null }: { readonly authToken: AuthTokenConfig; readonly builtInCa?: BuiltInCaConfig | null },
  deps: TokensDeps,
): Promise<Tokens> {
  switch (authToken.kind) {
    case "none":
      return new NoTokens();
    case "simple":
      // etcd logs this warning at every start, even with authentication off. A simple token is random and cannot be
      // forged, so the operator has nothing to fix, and a member with --address or --join omits the warning.
      if (builtInCa === null) deps.log.warn("simple token is not cryptographically signed");
      return new SimpleTokens({ clock: deps.clock, random: deps.random, ttlMs: authToken.ttlMs });
    case "jwt": {
      const { JwtTokens } = await import("./jwt-tokens.ts");
      return JwtTokens.open(authToken, deps);
    }
    default:
      return authToken satisfies never;
  }
}
