/**
 * Parses --join and its related flags. With a shared secret, identically configured replicas discover each other and
 * bootstrap a cluster without join tokens (see bootstrap/).
 */

import { isIP } from "node:net";
import { decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { type Pod, podOf } from "@quorate/lifecycle/stateful-set/pod";
import { asConfigError, ConfigError, type SettingValues } from "./settings.ts";

export interface AutoBootstrapConfig {
  /** The addresses of the members' peer ports. One DNS name may resolve to many members. */
  readonly seeds: readonly HostPort[];
  readonly secret: string;
  /** The number of hosts without data that must discover each other before they bootstrap a cluster. */
  readonly count: number;
  /** This member's Kubernetes pod, if the member's name or flags show that it runs in a StatefulSet; otherwise null. */
  readonly pod: Pod | null;
  /** If true, the cluster's size follows the replica count of the pod's StatefulSet. */
  readonly followsStatefulSet: boolean;
}

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

export const PEER_PORT = 2380;
const NEW_ADDRESSES_MAX = 32;
const SECRET_CHARACTERS_MIN = 16;
const WITH_SECRET = ["join-secret", "join-count", "follow-stateful-set"] as const;

/**
 * Returns the join token in --join. Returns null if the flag is unset or contains a list of hosts. Throws
 * {@link ConfigError} if the flag's value is invalid.
 */
export function joinTokenOf(values: SettingValues): string | null {
  const text = values.text("join");
  if (text === "") return null;
  if (values.isSet("join-secret")) {
    // A Kubernetes service name may start with "q1-" like a join token, so a valid list of hosts is never treated as a
    // token.
    return text.includes("q1-") && !listOf(text).every((each) => parseHostPort(each) !== null) ? text : null;
  }
  if (text.includes("q1-")) return text;
  throw new ConfigError(
    '--join takes a join token, which begins with q1- and which "quorate cluster invite" prints, or names together with --join-secret',
  );
}

/**
 * Returns the automatic bootstrap settings, or null without --join-secret. `own` is this member's name and address.
 * Throws {@link ConfigError} for invalid flags.
 */
export function autoBootstrapOf(
  values: SettingValues,
  own: { readonly name: string; readonly host: string },
): AutoBootstrapConfig | null {
  const secret = values.text("join-secret").trim();
  const count = values.number("join-count");
  const followsStatefulSet = values.boolean("follow-stateful-set");
  if (!values.isSet("join") || !values.isSet("join-secret")) {
    // Reject the flags that require --join: if --join was forgotten, each replica would bootstrap its own cluster.
    const stray = WITH_SECRET.find((name) =>
      name === "follow-stateful-set" ? followsStatefulSet : values.isSet(name),
    );
    if (stray === undefined) return null;
    const needed = stray === "join-secret" ? "" : ", and --join-secret";
    throw new ConfigError(`--${stray} needs --join with the names under which the members are found${needed}`);
  }
  if (secret.length < SECRET_CHARACTERS_MIN) {
    throw new ConfigError(
      `--join-secret needs at least ${SECRET_CHARACTERS_MIN} characters, preferably random ones: anyone who guesses it can become a member`,
    );
  }
  if (count === 0) throw new ConfigError("--join-count has to be at least 1");
  const seeds = seedsOf(values);
  if (followsStatefulSet && podOf(own.name) === null) {
    throw new ConfigError(
      `--follow-stateful-set needs a member with the name of its pod, such as quorate-0, and not ${own.name}`,
    );
  }
  // A StatefulSet pod's DNS name has the form POD.SERVICE.
  const [, service] = own.host.split(".");
  const isPod = followsStatefulSet || seeds.some(({ host }) => isIP(host) === 0 && host.split(".")[0] === service);
  return { seeds, secret, count, pod: isPod ? podOf(own.name) : null, followsStatefulSet };
}

/**
 * Returns this member's pod if --keep-quorum is set, otherwise null. Throws {@link ConfigError} if the member's name is
 * not a pod name.
 */
export function guardedPodOf(values: SettingValues): Pod | null {
  if (!values.boolean("keep-quorum")) return null;
  const name = values.text("name");
  const pod = podOf(name);
  if (pod !== null) return pod;
  throw new ConfigError(`--keep-quorum needs a member with the name of its pod, such as quorate-0, and not ${name}`);
}

/** Returns the peer addresses listed in --join or in its join token. Throws {@link ConfigError} if they are invalid. */
export function seedsOf(values: SettingValues): HostPort[] {
  const token = joinTokenOf(values);
  const texts = token === null ? listOf(values.text("join")) : asConfigError(() => decodeJoinToken(token)).peers;
  if (texts.length === 0) throw new ConfigError("--join has no value");
  return texts.map((text) => {
    const seed = parseHostPort(text);
    if (seed !== null) return seed;
    throw new ConfigError(
      `--join takes names or addresses, each perhaps with a port, and ${JSON.stringify(text)} is none`,
    );
  });
}

/** Returns the hosts in --certificate-names. Throws {@link ConfigError} if one is invalid. */
export function certificateNamesOf(values: SettingValues): string[] {
  return listOf(values.text("certificate-names")).map((text) => {
    const host = hostIn(text);
    if (host !== null) return host;
    throw new ConfigError(
      `--certificate-names takes names or addresses without ports, and ${JSON.stringify(text)} is none`,
    );
  });
}

/** Returns the peer URLs for the addresses in --new-addresses. Throws {@link ConfigError} if one is invalid. */
export function newPeerUrlsOf(values: SettingValues): string[] {
  const texts = listOf(values.text("new-addresses"));
  if (texts.length > NEW_ADDRESSES_MAX)
    throw new ConfigError(`--new-addresses takes at most ${NEW_ADDRESSES_MAX} addresses`);
  return texts.map((text) => {
    const seed = parseHostPort(text.replace(/^https:\/\//, ""));
    if (seed !== null) return peerUrlOf(seed);
    throw new ConfigError(
      `--new-addresses takes addresses or names, with the peer port if that is not ${PEER_PORT}, and ${JSON.stringify(text)} is none`,
    );
  });
}

export function peerUrlOf(seed: HostPort): string {
  const host = hostIn(seed.host)!;
  return `https://${isIP(host) === 6 ? `[${host}]` : host}:${seed.port}`;
}

/** Normalizes an IP address or DNS name to the form used in certificates. Returns null if the text is neither. */
export function hostIn(text: string): string | null {
  const address = text.replace(/^\[(.*)\]$/, "$1");
  if (isIP(address) !== 0) return address;
  const name = text.toLowerCase().replace(/\.$/, "");
  // A numeric last label indicates a mistyped IP address. The length is limited because an address in a join token has
  // at most 255 characters, including the port.
  return /^([\w-]{1,63}\.)*(?!\d+$)[\w-]{1,63}$/.test(name) && name.length < 250 ? name : null;
}

function parseHostPort(text: string): HostPort | null {
  const [, before = text, digits = PEER_PORT] = isIP(text) === 0 ? (/^(.*):(\d+)$/.exec(text) ?? []) : [];
  const [host, port] = [hostIn(before), Number(digits)];
  if (host === null || port === 0 || port > 65535) return null;
  // Keep a trailing dot, which stops the resolver from trying its search domains.
  return { host: before.endsWith(".") ? `${host}.` : host, port };
}

function listOf(text: string): string[] {
  return text.split(/[\s,]+/).filter((each) => each !== "");
}
