/**
 * Locates the member on this machine and reads its files, for the disaster recovery commands `quorate cluster rescue`
 * and `restore`. They work in that member's data directory.
 */
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { directoryWithData } from "@quorate/host/pki/local-ca";
import type { CachedMemberList, RecoveryTarget } from "@quorate/host/recovery/recovery-target";
import { exists, existsForThisUser } from "@quorate/host/system/file-lookup";
import { waitNoticeAt } from "@quorate/host/system/wait-notice";
import { lacksSpace, throwIfBroken } from "@quorate/platform";
import { CommandError, UsageError } from "../command/errors.ts";
import type { Flag, FlagValues } from "../command/flags.ts";
import { printLine } from "../command/lines.ts";
import { peerUrl as peerUrlOf, readClusterConfig } from "../connection/cluster-config.ts";
import { givenDirectory } from "../connection/connection-options.ts";
import { type ControlClient, connectToSupervisor, optionalSupervisor } from "../connection/control-api.ts";
import {
  adoptBackupSettings,
  announce,
  type KubeadmMember,
  kubeadmMemberToRecover,
} from "../connection/kubeadm/kubeadm-member.ts";
import { DIRECTORY_DEFAULT } from "../connection/suggested-commands.ts";
import type { BackupSearch } from "./backup-lookup.ts";

const SERVING_WITHIN_MS = 30_000;

export const IDENTITY_FLAGS: readonly Flag[] = [
  {
    name: "identity",
    type: "string",
    placeholder: "FILE",
    help: "A file with the age private key that decrypts an encrypted backup. May be repeated.",
  },
];

/** The member on this machine that a recovery command operates on. */
export interface RecoveryContext {
  readonly recoveryTarget: RecoveryTarget;
  readonly values: FlagValues;
  readonly isRunning: boolean;
  /** Why the running member does not serve; null if it serves, or does not say. */
  readonly waitNotice: string | null;
  /** The cached member list of this machine's member; null if there is none. */
  readonly cachedMembers: CachedMemberList | null;
  /**
   * The local cluster that `quorate cluster up` manages, or null if the command does not operate on one. Holds the
   * cluster's directory, and each member's data directory by peer URL.
   */
  readonly local: {
    readonly directory: string;
    readonly members: ReadonlyMap<string, { readonly name: string; readonly dataDirectory: string }>;
    /** The client for the supervisor of `cluster up`; null if `cluster up` is not running. */
    readonly control: ControlClient | null;
  } | null;
  /** The member's static pod, if kubeadm runs it. */
  readonly kubeadm: KubeadmMember | null;
}

interface ContextOptions {
  /** True for a command that begins no cluster. Default: false. */
  readonly allowsObserver?: boolean;
  /** True if the command does not mean kubeadm's member. Default: false. */
  readonly ignoresKubeadm?: boolean;
}

/**
 * Locates the member on this machine for a recovery command. The caller must close the `recoveryTarget` of the result.
 * Rejects with a user-facing Error.
 */
export async function openRecoveryContext(
  values: FlagValues,
  { allowsObserver = false, ignoresKubeadm = false }: ContextOptions = {},
): Promise<RecoveryContext> {
  // Import the recovery module lazily, because it loads the storage engine. A static import would make shell
  // completion, which imports this file, load the engine too.
  const { isRunningIn, readCachedMemberList, RecoveryTarget } = await import("@quorate/host/recovery/recovery-target");
  const [caFile, certFile, keyFile] = ["cacert", "cert", "key"].map((name) => values.optional(name));
  const givenTls =
    caFile === undefined || certFile === undefined || keyFile === undefined ? null : { caFile, certFile, keyFile };
  if (givenTls === null && (caFile ?? certFile ?? keyFile) !== undefined)
    throw new UsageError("--cacert, --cert and --key belong together");

  const given = givenDirectory(values);
  const address = values.optional("address");
  const found = given ?? (address === undefined ? directoryWithData(process.cwd(), allowsObserver) : undefined);
  const connect = values.isSet("endpoints") || values.isSet("client-file") ? optionalSupervisor : connectToSupervisor;
  const local = await localCluster(found ?? (address === undefined ? DIRECTORY_DEFAULT : undefined), connect);
  // The user gave no --data-dir, and a member's data directory was found. If a development cluster (`cluster up`) is
  // running here too, it is unclear which one the user means. A stopped development cluster is ignored, because it may
  // be left over from an experiment.
  if (given === undefined && found !== undefined && (await connect(resolve(DIRECTORY_DEFAULT))) !== null) {
    throw new CommandError(
      `there are several data directories, of which --data-dir has to name one: ${found}, ${DIRECTORY_DEFAULT}`,
    );
  }

  const describesNewMember = (address ?? values.optional("peer-url")) !== undefined;
  const kubeadm =
    ignoresKubeadm || describesNewMember
      ? null
      : await kubeadmMemberToRecover({ given, found: found ?? local?.directory });
  if (kubeadm !== null) {
    const taken = [...(given === undefined ? ["data directory"] : []), ...(givenTls === null ? ["certificates"] : [])];
    announce(kubeadm, [...taken, ...adoptBackupSettings(kubeadm)]);
  }

  let dataDirectory = found ?? kubeadm?.dataDirectory;
  let peerUrl = values.optional("peer-url") ?? kubeadm?.peerUrls;
  if (local !== null) {
    // Prefer a running member, then a member that has data.
    const members = [...local.members];
    const runs = await Promise.all(members.map(([, member]) => isRunningIn(member.dataDirectory)));
    const withData = members.find(([, member]) => exists(join(member.dataDirectory, "member")));
    [peerUrl, { dataDirectory }] = members[runs.indexOf(true)] ?? withData ?? members[0]!;
  }

  const walDirectory = values.optional("wal-dir") ?? (process.env.ETCD_WAL_DIR || kubeadm?.walDirectory);
  const name = local?.members.get(peerUrl!)?.name ?? kubeadm?.name;
  const settings = {
    name,
    address,
    "data-dir": dataDirectory,
    "wal-dir": walDirectory,
    "initial-advertise-peer-urls": peerUrl,
  };
  const defined = Object.entries(settings).filter((each): each is [string, string] => each[1] !== undefined);
  const identityFiles = values.all("identity");
  const tls = givenTls ?? kubeadm?.peerTls ?? null;
  const recoveryTarget = await RecoveryTarget.open({
    settings: new Map(defined),
    tls,
    identityFiles,
    allowsObserver,
  });

  const isRunning = await isRunningIn(recoveryTarget.config.dataDirectory);
  const cachedMembers = readCachedMemberList(recoveryTarget.config.dataDirectory);
  const waitNotice = isRunning ? await waitNoticeAt(clientAddressOf(cachedMembers)) : null;
  return { recoveryTarget, values, isRunning, waitNotice, cachedMembers, local, kubeadm };
}

/**
 * Waits until the member of `dataDirectory` serves clients in its new cluster, which the commands that are advised next
 * need. It has published its client URLs a moment before that. Gives up silently, because it may have much to catch up on.
 */
export async function untilServing(dataDirectory: string): Promise<void> {
  const { readCachedMemberList } = await import("@quorate/host/recovery/recovery-target");
  for (const deadlineMs = performance.now() + SERVING_WITHIN_MS; performance.now() < deadlineMs; await sleep(100)) {
    const address = clientAddressOf(readCachedMemberList(dataDirectory));
    if (address.port !== 0 && (await waitNoticeAt(address)) === null) return;
  }
}

/** Returns where a member tells why it does not serve. The port is 0 if it has not published a client URL. */
function clientAddressOf(list: CachedMemberList | null): { host: string; port: number } {
  const url = list?.members.find(({ id }) => id === list.memberId)?.clientUrls[0] ?? "";
  return { host: "127.0.0.1", port: Number(/\d+$/.exec(url) ?? 0) };
}

/** Returns the local cluster in the directory `given`, or null if there is none. Throws CommandError. */
async function localCluster(
  given: string | undefined,
  connect: typeof optionalSupervisor,
): Promise<RecoveryContext["local"]> {
  if (given === undefined || !existsForThisUser(join(given, "cluster.json"))) return null;
  const directory = resolve(given);
  const members = readClusterConfig(directory)!.members.map(
    (each) => [peerUrlOf(each), { name: each.name, dataDirectory: join(directory, each.name) }] as const,
  );
  return { directory, members: new Map(members), control: await connect(directory) };
}

/** Returns where the backups that the operator names are looked for. */
export function backupSearch({ recoveryTarget, values, local }: RecoveryContext): BackupSearch {
  const members = [recoveryTarget.config, ...(local?.members.values() ?? [])];
  return {
    from: values.optional("from"),
    dataDirectories: members.map(({ dataDirectory }) => dataDirectory),
    environment: process.env,
    downloadPath: () => recoveryTarget.freePath(),
  };
}

/**
 * Call with an error from reading a copy of the data. Returns if the copy itself is at fault, so that the caller may
 * skip it. Rethrows programming errors and a lack of space or memory: the copy may be fine then, and skipping it could
 * make the recovery use an older copy that lacks acknowledged writes.
 */
export function throwUnlessAboutCopy(error: unknown): void {
  throwIfBroken(error);
  if (error instanceof TypeError || lacksSpace(error) || lacksMemory(error)) throw error;
}

/** True if an allocation has failed, in V8, Node, zlib or the kernel, and caused this error. */
function lacksMemory(error: unknown): boolean {
  if (!(error instanceof Error)) return false;

  const text = `${(error as NodeJS.ErrnoException).code} ${error.message}`;
  return /allocation.failed|ENOMEM|Z_MEM_ERROR|_ERROR_ALLOC_/i.test(text) || lacksMemory(error.cause);
}

/** Runs `read`. If a copy of the data is at fault for its failure, prints `text` and the reason, and resolves with null. */
export function orSkip<Result>(text: string, read: () => Promise<Result>): Promise<Result | null> {
  return read().catch((error: Error) => {
    throwUnlessAboutCopy(error);
    printLine(`${text}: ${error.message}`);
    return null;
  });
}
