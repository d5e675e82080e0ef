/** Redacts passwords and tokens wherever the configuration is shown: in the log output and by --print-config. */
import { HIDDEN, withoutUrlPasswords } from "@quorate/platform";
import { hasPrivateKey } from "./age-keys.ts";
import { environmentName } from "./flags.ts";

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

/** Returns the value of an ETCD_* variable with its secret part redacted. */
export function redactedVariable(variable: string, text: string): string {
  const name = [...SECRETS, "discovery-user"].find((each) => environmentName(each) === variable);
  return redactedValue(name ?? "", text);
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
