/**
 * Reads a member's settings from the manifest of its static pod, as kubeadm writes it. The member sees its files at the
 * container's paths, so each path is converted to the host's.
 *
 * The flags are not validated, because the image may be etcd's, or of another release than this command.
 */
import { posix } from "node:path";
import { fieldOf } from "@quorate/kubernetes/decoding/values";

export type TlsFiles = Readonly<Record<"caFile" | "certFile" | "keyFile", string>>;

export interface StaticPod {
  readonly image: string;
  readonly name: string | undefined;
  readonly dataDirectory: string;
  readonly walDirectory: string | undefined;
  /** The advertised peer URLs, separated by commas. */
  readonly peerUrls: string | undefined;
  /** The https URLs at which the host reaches the member's client port, those on loopback first. Never empty. */
  readonly clientUrls: readonly string[];
  /** The hosts of the members at the time when this one joined. */
  readonly initialHosts: readonly string[];
  /** What a command presents at the client port. */
  readonly clientTls: TlsFiles;
  /** What a command presents at the peer ports. */
  readonly peerTls: TlsFiles;
  /** The value of --backup-to. Undefined also for a directory that the host does not have. */
  readonly backupTo: string | undefined;
  /** The AWS_* variables. */
  readonly bucketVariables: Readonly<Record<string, string>>;
}

/** The AWS_* variables whose values are paths. */
const PATH_VARIABLE = /_FILE$|^AWS_CA_BUNDLE$/;
const LOOPBACK_OF_WILDCARD: Readonly<Record<string, string>> = { "0.0.0.0": "127.0.0.1", "[::]": "[::1]" };

/** `manifest` is the parsed YAML, with strings as its only scalars. Throws an Error with a clause about the manifest. */
export function staticPodOf(manifest: unknown): StaticPod {
  const container = new Container(fieldOf(manifest, "spec"));
  if (container.setting("config-file") !== undefined) throw new Error("its settings are in a --config-file");

  const dataDirectory = container.requiredPath("data-dir");
  const hasWalDirectory = container.setting("wal-dir") !== undefined;

  const peerTls = tlsFilesOf(container, "peer-");
  const serverTls = tlsFilesOf(container, "");
  // The manifest has no client's certificate. A peer certificate is always valid for a client, if the CA is the same.
  const clientTls = peerTls.caFile === serverTls.caFile ? peerTls : serverTls;

  const backupTo = container.setting("backup-to");
  return {
    image: container.image,
    name: container.setting("name"),
    dataDirectory,
    walDirectory: hasWalDirectory ? container.requiredPath("wal-dir") : undefined,
    peerUrls: container.setting("initial-advertise-peer-urls"),
    clientUrls: clientUrlsOf(container),
    initialHosts: urlsIn(container.setting("initial-cluster")).map(({ hostname }) => hostname),
    clientTls,
    peerTls,
    backupTo: backupTo?.startsWith("/") ? container.hostPathOf(backupTo) : backupTo,
    bucketVariables: bucketVariablesOf(container),
  };
}

function tlsFilesOf(container: Container, prefix: "" | "peer-"): TlsFiles {
  // A member that has a separate certificate for its outgoing connections may not use the other as a client.
  const own = container.setting(`${prefix}client-cert-file`) === undefined ? prefix : `${prefix}client-`;
  return {
    caFile: container.requiredPath(`${prefix}trusted-ca-file`),
    certFile: container.requiredPath(`${own}cert-file`),
    keyFile: container.requiredPath(`${own}key-file`),
  };
}

function clientUrlsOf(container: Container): string[] {
  const urls = ["listen-client-urls", "advertise-client-urls"]
    .flatMap((flag) => urlsIn(container.setting(flag)))
    .filter(({ protocol }) => protocol === "https:")
    .map(({ hostname, port }) => `https://${LOOPBACK_OF_WILDCARD[hostname] ?? hostname}:${port}`);
  if (urls.length === 0) throw new Error("it has no https URL in --listen-client-urls");

  const onLoopback = urls.filter((url) => /\/\/(127\.0\.0\.1|\[::1\]|localhost):/.test(url));
  return [...new Set([...onLoopback, ...urls])];
}

/** Returns the valid URLs of a list, in which each may follow `NAME=`. */
function urlsIn(list = ""): URL[] {
  const texts = list.split(",").map((each) => each.slice(each.indexOf("=") + 1).trim());
  return texts.filter((text) => URL.canParse(text)).map((text) => new URL(text));
}

function bucketVariablesOf(container: Container): Record<string, string> {
  const variables: Record<string, string> = {};
  for (const [name, value] of container.variables) {
    if (!name.startsWith("AWS_")) continue;
    variables[name] = PATH_VARIABLE.test(name) ? (container.hostPathOf(value) ?? value) : value;
  }
  return variables;
}

/** The container "etcd" of a pod. */
class Container {
  readonly image: string;
  readonly variables: ReadonlyMap<string, string>;
  readonly #words: readonly string[];
  readonly #mounts: readonly unknown[];
  readonly #volumes: readonly unknown[];

  /** Throws if the pod has no such container. */
  constructor(spec: unknown) {
    const container = listAt(spec, "containers").find((each) => textAt(each, "name") === "etcd");
    if (container === undefined) throw new Error('it has no container "etcd"');

    this.image = textAt(container, "image");
    this.variables = new Map(listAt(container, "env").map((each) => [textAt(each, "name"), textAt(each, "value")]));
    this.#words = [...listAt(container, "command"), ...listAt(container, "args")].map(String);
    this.#mounts = listAt(container, "volumeMounts");
    this.#volumes = listAt(spec, "volumes");
  }

  /** Returns the last value of a flag, or else that of its ETCD_ variable. An empty value counts as none. */
  setting(flag: string): string | undefined {
    let value = this.variables.get(`ETCD_${flag.toUpperCase().replaceAll("-", "_")}`);
    for (const [i, word] of this.#words.entries()) {
      const [, name, attached] = /^--?([^=]+)(?:=(.*))?$/s.exec(word) ?? [];
      if (name === flag) value = attached ?? this.#words[i + 1];
    }
    return value || undefined;
  }

  /** Returns the host's path for the value of a flag. Throws if there is none. */
  requiredPath(flag: string): string {
    const path = this.setting(flag);
    if (path === undefined) throw new Error(`it has no --${flag}`);

    const hostPath = this.hostPathOf(path);
    if (hostPath === undefined) throw new Error(`its --${flag} is not in a hostPath volume`);
    return hostPath;
  }

  /** Returns undefined if the path is not in a directory or file of the host. */
  hostPathOf(path: string): string | undefined {
    if (!posix.isAbsolute(path)) return undefined;

    const [innermost] = this.#mounts
      .map((mount) => ({ mount, below: posix.relative(textAt(mount, "mountPath"), path) }))
      .filter(({ below }) => below.split("/")[0] !== "..")
      .sort((a, b) => a.below.length - b.below.length);
    if (innermost === undefined) return undefined;

    const { mount, below } = innermost;
    const volume = this.#volumes.find((each) => textAt(each, "name") === textAt(mount, "name"));
    const source = textAt(fieldOf(volume, "hostPath"), "path");
    return source === "" ? undefined : posix.resolve(source, textAt(mount, "subPath"), below);
  }
}

function listAt(parent: unknown, name: string): unknown[] {
  const value = fieldOf(parent, name);
  return Array.isArray(value) ? value : [];
}

function textAt(parent: unknown, name: string): string {
  const value = fieldOf(parent, name);
  return typeof value === "string" ? value : "";
}
