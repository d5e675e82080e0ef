/** Makes the kind of auth tokens that --auth-token asks for, once, when a member starts. */
import { NoTokens, SimpleTokens, type Tokens } from "@quorate/auth";
import type { Clock, Log, Random } from "@quorate/platform";
import type { AuthTokenConfig } from "../config/auth-token.ts";

export interface TokensDeps {
  readonly clock: Clock;
  /** Simple tokens are made of it, so it must not be guessable: the system's secure source, except in tests. */
  readonly random: Random;
  readonly log: Log;
}

/** Rejects with JwtKeyError if keys are missing or wrong. */
export async function tokensOf(
  { authToken }: { readonly authToken: AuthTokenConfig },
  deps: TokensDeps,
): Promise<Tokens> {
  switch (authToken.kind) {
    case "none":
      return new NoTokens();
    case "simple":
      deps.log.warn("simple token is not cryptographically signed");
      return new SimpleTokens({ clock: deps.clock, random: deps.random, ttlMs: authToken.ttlMs });
    case "jwt": {
      const { JwtTokens } = await import("./jwt-tokens.ts");
      return JwtTokens.open(authToken, deps);
    }
    default:
      return authToken satisfies never;
  }
}
