/** Redacts passwords and tokens wherever the configuration is shown: in the log output and by --print-config. */
import { HIDDEN, withoutUrlPasswords } from "@quorate/platform";
import { hasPrivateKey } from "./age-keys.ts";

/** Flags whose whole value is secret. Anyone who knows a discovery token or a join token can join the cluster. */
const SECRETS: ReadonlySet<string> = new Set(["discovery-password", "discovery-token", "join", "join-secret"]);

/** Returns a flag's value with its secret part redacted. */
export function redactedValue(name: string, text: string): string {
  if (text === "") return text;
  // No flag takes a private key, but one may be given in place of a public key or a path.
  if (hasPrivateKey(text)) return HIDDEN;
  // --join holds either host names, which are shown, or a secret join token. A token is recognized by its "q1-" prefix,
  // or by being longer than a DNS label (63 characters).
  if (name === "join" && !/q1-|[\w-]{64}/.test(text)) return text;
  if (SECRETS.has(name)) return HIDDEN;
  // --discovery-user may have the form user:password.
  return name === "discovery-user" ? text.replace(/:.*$/s, `:${HIDDEN}`) : withoutUrlPasswords(text);
}

/**
 * Returns `message` with `$NAME` in place of the value of each of these variables, or of an item of its list. A value that
 * is rejected may be a secret under the wrong name.
 */
export function withoutVariableValues(message: string, variables: Iterable<readonly [string, string]>): string {
  let text = message;
  for (const [name, value] of variables) {
    const items = [value, ...value.split(",")].filter((item) => item !== "");
    const forms = items
      .flatMap((item) => [item, JSON.stringify(item).slice(1, -1)])
      .map(RegExp.escape)
      .join("|");
    // Messages quote a value, or put it behind its flag or a colon. Elsewhere the same text is one of the message's own words.
    const shown = new RegExp(`(?<=")(?:${forms})(?=")|(?<=--[\\w-]+=|: )(?:${forms})(?![^\\s:;,)])`, "g");
    if (items.length > 0) text = text.replace(shown, () => `$${name}`);
  }
  return text;
}

/** Returns the command-line arguments with their secret parts redacted. */
export function redactedArguments(args: readonly string[]): string[] {
  return args.map((argument, i) => {
    const [, flag, value] = /^(--?[^=]+=)(.*)$/s.exec(argument) ?? [];
    if (flag !== undefined) return flag + redactedValue(flag.replace(/^--?|=$/g, ""), value!);
    const before = /^--?([^=-][^=]*)$/.exec(args[i - 1] ?? "")?.[1];
    return redactedValue(before ?? "", argument);
  });
}

/** Returns the names of the flags that have a secret value in the command-line arguments, each name once. */
export function secretFlagsIn(args: readonly string[]): string[] {
  const names = redactedArguments(args).flatMap((redacted, i) => {
    if (redacted === args[i]) return [];
    return (/^--?([^=]+)=/.exec(args[i]!) ?? /^--?([^=]+)$/.exec(args[i - 1] ?? ""))?.[1] ?? [];
  });
  return [...new Set(names)];
}
