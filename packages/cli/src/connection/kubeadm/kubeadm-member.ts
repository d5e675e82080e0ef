/**
 * Finds the member that kubeadm runs on this machine, and decides whether a command means it. The manifest of its
 * static pod is the last source of defaults:
 *
 *   flags, variables, client file ─▶ `cluster up`, or another member here ─▶ the manifest ─▶ 127.0.0.1:2379
 *
 * Guarantees, which kubeadm-member.test.ts checks:
 * - a command that reaches another store without the manifest is never sent to Kubernetes' by it;
 * - a command says on standard error what it takes from the manifest, and why it cannot use one that it needs.
 */
import { accessSync, constants, existsSync, readFileSync, realpathSync } from "node:fs";
import { connect } from "node:net";
import { join, resolve } from "node:path";
import { readCachedMemberList } from "@quorate/host/data-directory/member-list-cache";
import { hasRunningMember } from "@quorate/host/pki/local-ca";
import { exists } from "@quorate/host/system/file-lookup";
import { nullOnError, throwIfBroken } from "@quorate/platform";
import { printable } from "@quorate/platform/terminal-text";
import { printWarning } from "../../command/lines.ts";
import { type StaticPod, staticPodOf, type TlsFiles } from "./static-pod.ts";

export interface KubeadmMember extends StaticPod {
  readonly manifestPath: string;
  /** True if the manifest was moved out of the kubelet's directory, which stops the member. */
  readonly isMovedAside: boolean;
}

/** Where to look, and where to say what was found. Tests supply their own. */
export interface Host {
  /** kubeadm's directory. */
  readonly directory: string;
  /** The port at 127.0.0.1 to which a command connects if nothing else is configured. */
  readonly defaultPort: number;
  /** Gets a printable sentence. */
  say(sentence: string): void;
}

/** What the user has configured. */
export interface Named {
  /** With "https://" if they are reached with TLS. */
  readonly endpoints?: readonly string[] | undefined;
  readonly dataDirectory?: string | undefined;
}

type Lookup =
  | { readonly kind: "found"; readonly member: KubeadmMember }
  | { readonly kind: "absent" }
  /** `problem` is a clause. */
  | { readonly kind: "unusable"; readonly problem: string };

export const KUBEADM_DIRECTORY = "/etc/kubernetes";

/** A command may look several times. This belongs to the process, like the standard error to which it was written. */
const SAID: Set<string> = new Set();

const THIS_HOST: Host = {
  directory: KUBEADM_DIRECTORY,
  defaultPort: 2379,
  say(sentence) {
    if (!SAID.has(sentence)) printWarning(sentence);
    SAID.add(sentence);
  },
};

/** The preface of an HTTP/2 client, and its empty SETTINGS frame. */
const HTTP2_GREETING = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const SETTINGS_FRAME_TYPE = 4;
const PROBE_TIMEOUT_MS = 2000;

/** Resolves with kubeadm's member if a command that connects to a cluster means it, and otherwise with null. */
export async function kubeadmMemberToReach(named: Named, host: Host = THIS_HOST): Promise<KubeadmMember | null> {
  const { endpoints, dataDirectory } = named;
  const lookup = await lookUp(host);
  if (lookup.kind === "absent") return null;

  if (lookup.kind === "unusable") {
    const isNeeded = endpoints === undefined && dataDirectory === undefined && !(await answersWithoutTls(host));
    if (isNeeded) host.say(unusableWarning(lookup.problem));
    return null;
  }

  const { member } = lookup;
  if (endpoints !== undefined) return areOfCluster(endpoints, member) ? member : null;
  if (dataDirectory !== undefined) return isSamePath(dataDirectory, member.dataDirectory) ? member : null;
  return (await isDefault(member, host)) ? member : null;
}

/**
 * Resolves with kubeadm's member if a command that works on a member's files means it, and otherwise with null. `given`
 * is the data directory that the user has named, and `found` another one on this machine, which comes first.
 */
export async function kubeadmMemberToRecover(
  { given, found }: Readonly<Record<"given" | "found", string | undefined>>,
  host: Host = THIS_HOST,
): Promise<KubeadmMember | null> {
  if (given !== undefined) return kubeadmMemberToReach({ dataDirectory: given }, host);

  const lookup = await lookUp(host);
  if (lookup.kind === "absent") return null;

  if (lookup.kind === "unusable") {
    if (found === undefined) host.say(unusableWarning(lookup.problem));
    return null;
  }

  const { member } = lookup;
  if (found === undefined && (await isDefault(member, host))) return member;

  const selection = `--data-dir ${printable(member.dataDirectory)} selects that`;
  host.say(`Warning: this command does not work on the member that kubeadm runs here: ${selection}.`);
  return null;
}

/**
 * Returns the flags with which a command of `quorate ctl`'s kind reaches the member, and announces them together with
 * the `adopted` settings.
 */
export function connectionFlagsFor(member: KubeadmMember, adopted: readonly string[] = []): string[] {
  announce(member, ["endpoint", "certificates", ...adopted]);
  return [`--endpoints=${member.clientUrls[0]}`, ...tlsFlagsOf(member.clientTls)];
}

/** Says which `settings` a command takes from the manifest, if any. */
export function announce(member: KubeadmMember, settings: readonly string[], host: Host = THIS_HOST): void {
  const last = settings.at(-1);
  if (last === undefined) return;

  const list = settings.length === 1 ? last : `${settings.slice(0, -1).join(", ")} and ${last}`;
  host.say(`Using the ${list} in ${member.manifestPath}.`);
}

/**
 * Gives `environment` those backup settings of the manifest that the user has not configured. Returns their name for
 * {@link announce}, or nothing. The AWS SDK reads the process's variables itself, so a copy would not do.
 */
export function adoptBackupSettings(member: KubeadmMember, environment: NodeJS.ProcessEnv = process.env): string[] {
  const adopted = hasBucketSettings(environment) ? {} : { ...member.bucketVariables };
  if (member.backupTo !== undefined && !environment.ETCD_BACKUP_TO) adopted.ETCD_BACKUP_TO = member.backupTo;

  Object.assign(environment, adopted);
  return Object.keys(adopted).length > 0 ? ["backup settings"] : [];
}

/** Like {@link adoptBackupSettings}, for a command that asks no member, if `place` is in the manifest's destination. */
export async function adoptSettingsOfDestination(
  place: string,
  environment: NodeJS.ProcessEnv,
  host: Host = THIS_HOST,
): Promise<void> {
  const lookup = await lookUp(host);
  if (lookup.kind !== "found") return;

  const { member } = lookup;
  const needsVariables = member.backupTo !== undefined && Object.keys(member.bucketVariables).length > 0;
  const isInDestination = needsVariables && `${place}/`.startsWith(member.backupTo.replace(/\/*$/, "/"));
  if (isInDestination && !hasBucketSettings(environment))
    announce(member, adoptBackupSettings(member, environment), host);
}

/** Returns the client URLs of the other members, as the member has last cached them. */
export function otherEndpointsOf({ dataDirectory }: KubeadmMember): string[] {
  const cached = readCachedMemberList(dataDirectory);
  return cached?.members.flatMap(({ id, clientUrls }) => (id === cached.memberId ? [] : clientUrls)) ?? [];
}

export function tlsFlagsOf({ caFile, certFile, keyFile }: TlsFiles): string[] {
  return [`--cacert=${caFile}`, `--cert=${certFile}`, `--key=${keyFile}`];
}

async function lookUp({ directory }: Host): Promise<Lookup> {
  const inForce = join(directory, "manifests/etcd.yaml");
  const aside = join(directory, "etcd.yaml");

  try {
    const manifestPath = [inForce, aside].find(exists);
    if (manifestPath !== undefined) {
      const pod = await readStaticPod(manifestPath);
      return { kind: "found", member: { ...pod, manifestPath, isMovedAside: manifestPath === aside } };
    }

    // Only a node with a member of its own has this certificate.
    const hasMember = exists(join(directory, "pki/etcd/peer.crt"));
    return hasMember ? { kind: "unusable", problem: `there is no ${inForce}, nor ${aside}` } : { kind: "absent" };
  } catch (error) {
    throwIfBroken(error);
    return { kind: "unusable", problem: (error as Error).message };
  }
}

/** Rejects with an Error that names the file. */
async function readStaticPod(path: string): Promise<StaticPod> {
  const bytes = readFileSync(path);
  const { readYaml } = await import("@quorate/host/config/yaml");

  let pod: StaticPod;
  try {
    pod = staticPodOf(readYaml(bytes));
  } catch (cause) {
    throw new Error(`${path}: ${(cause as Error).message}`, { cause });
  }

  // `kubeadm reset` deletes the certificates, but leaves a manifest that was moved aside.
  for (const file of [pod.clientTls, pod.peerTls].flatMap(Object.values)) accessSync(file, constants.R_OK);
  return pod;
}

function unusableWarning(problem: string): string {
  return printable(`Warning: the settings of kubeadm's member cannot be used: ${problem}.`);
}

/** True if the member is the store that a command without any settings would look for on this machine. */
async function isDefault(member: KubeadmMember, host: Host): Promise<boolean> {
  // Beside a member on another port, the default one may belong to a store that is only down for a moment.
  const hasDefaultPort = member.clientUrls[0]!.endsWith(`:${host.defaultPort}`);
  if (!hasDefaultPort) return false;

  // The member would log the probe as a rejected connection.
  const isAtDefaultAddress = member.clientUrls.includes(`https://127.0.0.1:${host.defaultPort}`);
  if (isAtDefaultAddress && hasRunningMember(member.dataDirectory)) return true;

  return !(await answersWithoutTls(host));
}

/** True if a gRPC server answers at the default address without TLS, so that commands work without the manifest. */
function answersWithoutTls({ defaultPort }: Host): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ host: "127.0.0.1", port: defaultPort, timeout: PROBE_TIMEOUT_MS });
    const finish = (isAnswer: boolean): void => {
      socket.destroy();
      resolve(isAnswer);
    };

    socket.on("data", (bytes: Buffer) => finish(bytes[3] === SETTINGS_FRAME_TYPE));
    for (const event of ["error", "close", "timeout"]) socket.on(event, () => finish(false));
    socket.write(HTTP2_GREETING, "latin1");
  });
}

/** True if each endpoint is the https URL of a member. Any other server is verified against the system's CAs. */
function areOfCluster(endpoints: readonly string[], member: KubeadmMember): boolean {
  // A member whose disk is lost has no cached list. kubeadm gives all members the same port.
  const { port } = new URL(member.clientUrls[0]!);
  const presumed = ["localhost", ...member.initialHosts].map((name) => `https://${name}:${port}`);
  const known = [...member.clientUrls, ...otherEndpointsOf(member), ...presumed];

  return endpoints.every((endpoint) => known.includes(endpoint.replace(/\/$/, "")));
}

function isSamePath(first: string, second: string): boolean {
  const canonical = (path: string): string => nullOnError(() => realpathSync(path)) ?? resolve(path);
  return canonical(first) === canonical(second);
}

/** One variable or file is enough, because a mixture could send one account's keys to another server. */
function hasBucketSettings(environment: NodeJS.ProcessEnv): boolean {
  const hasVariable = Object.entries(environment).some(([name, value]) => name.startsWith("AWS_") && value);
  const { HOME } = environment;
  // A profile that cannot be seen cannot be used either.
  const hasProfile =
    HOME !== undefined && ["credentials", "config"].some((name) => existsSync(join(HOME, ".aws", name)));
  return hasVariable || hasProfile;
}
