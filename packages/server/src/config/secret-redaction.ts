/** Hides passwords and discovery tokens where the configuration is shown: in the log and by --print-config. */
import { HIDDEN, withoutUrlPasswords } from "@quorate/platform";
import { environmentName } from "./flags.ts";

/** Flags whose whole value is secret. Whoever knows a discovery token or an invitation can join the cluster. */
const SECRETS: ReadonlySet<string> = new Set(["discovery-password", "discovery-token", "join", "join-secret"]);

/** A flag's value with its secret part hidden. */
export function redactedValue(name: string, text: string): string {
  if (text === "") return text;
  // Names are no secret. An invitation is longer than a label of one, also if its beginning is missing.
  if (name === "join" && !/q1-|[\w-]{64}/.test(text)) return text;
  if (SECRETS.has(name)) return HIDDEN;
  // user:password
  return name === "discovery-user" ? text.replace(/:.*$/s, `:${HIDDEN}`) : withoutUrlPasswords(text);
}

/** The value of an ETCD_* variable with its secret part hidden. */
export function redactedVariable(variable: string, text: string): string {
  const name = [...SECRETS, "discovery-user"].find((each) => environmentName(each) === variable);
  return redactedValue(name ?? "", text);
}

/** The arguments of a command line with their secret parts hidden. */
export function redactedArguments(args: readonly string[]): string[] {
  return args.map((argument, i) => {
    const [, flag, value] = /^(--?[^=]+=)(.*)$/s.exec(argument) ?? [];
    if (flag !== undefined) return flag + redactedValue(flag.replace(/^--?|=$/g, ""), value!);
    const before = /^--?([^=-][^=]*)$/.exec(args[i - 1] ?? "")?.[1];
    return redactedValue(before ?? "", argument);
  });
}
