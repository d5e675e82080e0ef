/** The flags by which identical copies find each other and become one cluster, with nobody passing invitations (bootstrap/). */

import { isIP } from "node:net";
import { decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { type Pod, podOf } from "@quorate/lifecycle/stateful-set/pod";
import { asConfigError, ConfigError, type SettingValues } from "./settings.ts";

export interface AutoBootstrapConfig {
  /** Where the members' peer ports are found. A name may stand for many of them. */
  readonly seeds: readonly HostPort[];
  readonly secret: string;
  /** So many machines without data have to find each other before a cluster begins. */
  readonly count: number;
  /** Null unless the name or the flags show that this member is a pod of a StatefulSet. */
  readonly pod: Pod | null;
  /** The members follow the number of replicas of that StatefulSet. */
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

/** The code in --join; null if it has names, or is not given. Throws {@link ConfigError}. */
export function joinTokenOf(values: SettingValues): string | null {
  const text = values.text("join");
  if (text === "") return null;
  if (values.isSet("join-secret")) {
    // The name of a service may begin as an invitation does.
    return text.includes("q1-") && !listOf(text).every((each) => parseHostPort(each) !== null) ? text : null;
  }
  if (text.includes("q1-")) return text;
  throw new ConfigError(
    '--join takes an invitation, which begins with q1- and which "quorate cluster invite" prints, or names together with --join-secret',
  );
}

/** Null without --join-secret. `own`: this member's name and address. Throws {@link ConfigError}. */
export function autoBootstrapOf(
  values: SettingValues,
  own: { readonly name: string; readonly host: string },
): AutoBootstrapConfig | null {
  const secret = values.text("join-secret").trim();
  const count = values.number("join-count");
  const followsStatefulSet = values.boolean("follow-stateful-set");
  if (!values.isSet("join") || !values.isSet("join-secret")) {
    // With --join missing by mistake, each copy would begin a cluster of its own.
    const stray = WITH_SECRET.find((name) =>
      name === "follow-stateful-set" ? followsStatefulSet : values.isSet(name),
    );
    if (stray === undefined) return null;
    const needed = stray === "join-secret" ? "" : ", and --join-secret";
    throw new ConfigError(`--${stray} needs --join with the names under which the members are found${needed}`);
  }
  if (secret.length < SECRET_CHARACTERS_MIN) {
    throw new ConfigError(
      `--join-secret needs at least ${SECRET_CHARACTERS_MIN} characters, best random ones: whoever guesses it can become a member`,
    );
  }
  if (count === 0) throw new ConfigError("--join-count has to be at least 1");
  const seeds = seedsOf(values);
  if (followsStatefulSet && podOf(own.name) === null) {
    throw new ConfigError(
      `--follow-stateful-set needs a member with the name of its pod, such as quorate-0, and not ${own.name}`,
    );
  }
  // The address of such a pod is its own name before that of its service.
  const [, service] = own.host.split(".");
  const isPod = followsStatefulSet || seeds.some(({ host }) => isIP(host) === 0 && host.split(".")[0] === service);
  return { seeds, secret, count, pod: isPod ? podOf(own.name) : null, followsStatefulSet };
}

/** The pod that --keep-quorum guards; null without the flag. Throws {@link ConfigError}. */
export function guardedPodOf(values: SettingValues): Pod | null {
  if (!values.boolean("keep-quorum")) return null;
  const name = values.text("name");
  const pod = podOf(name);
  if (pod !== null) return pod;
  throw new ConfigError(`--keep-quorum needs a member with the name of its pod, such as quorate-0, and not ${name}`);
}

/** What --join names, or the members that its invitation does. Throws {@link ConfigError}. */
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

/** What --certificate-names lists. Throws {@link ConfigError}. */
export function certificateNamesOf(values: SettingValues): string[] {
  return listOf(values.text("certificate-names")).map((text) => {
    const host = hostIn(text);
    if (host !== null) return host;
    throw new ConfigError(
      `--certificate-names takes names or addresses without ports, and ${JSON.stringify(text)} is none`,
    );
  });
}

/** The peer URLs that --new-addresses stands for. Throws {@link ConfigError}. */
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

/** An IP address or a DNS name, as a certificate has it; null if the text is neither. */
export function hostIn(text: string): string | null {
  const address = text.replace(/^\[(.*)\]$/, "$1");
  if (isIP(address) !== 0) return address;
  const name = text.toLowerCase().replace(/\.$/, "");
  // A number at the end is what is left of a mistyped address. An invitation has room for 255 characters, the port's included.
  return /^([\w-]{1,63}\.)*(?!\d+$)[\w-]{1,63}$/.test(name) && name.length < 250 ? name : null;
}

function parseHostPort(text: string): HostPort | null {
  const [, before = text, digits = PEER_PORT] = isIP(text) === 0 ? (/^(.*):(\d+)$/.exec(text) ?? []) : [];
  const [host, port] = [hostIn(before), Number(digits)];
  if (host === null || port === 0 || port > 65535) return null;
  // A dot at the end tells the resolver not to search.
  return { host: before.endsWith(".") ? `${host}.` : host, port };
}

function listOf(text: string): string[] {
  return text.split(/[\s,]+/).filter((each) => each !== "");
}
