/**
 * Ends a split brain: this member leaves its own one-member cluster and joins the other cluster
 * (lifecycle/src/join/cluster-switch.ts).
 *
 * 1. `quorate cluster rejoin` writes a request to `<data-dir>/member/rejoin`.
 * 2. The member's process reads the request and deletes the file, so each request is tried only once.
 * 3. The member asks the other cluster to admit it. If admitted, it moves its files into quarantine.
 * 4. The member writes the outcome to `<data-dir>/rejoin.json`, where the command reads it.
 *
 * With the built-in CA, step 3 also replaces the CA, but only after the files are in quarantine. If the member crashes
 * in between, the next start finds a former member without data, and asks for a join token.
 */

import { readdirSync, readFileSync, rmSync } from "node:fs";
import { resolve } from "node:path";
import { shellQuote } from "@quorate/health";
import { type Config, electionMsOf } from "@quorate/host/config/config";
import { readCachedMemberList } from "@quorate/host/data-directory/member-list-cache";
import {
  adoptStaged,
  filesOf,
  quarantine,
  quarantineDirectoryOf,
  stageFollower,
} from "@quorate/host/data-directory/staging-and-quarantine";
import { isRunningIn } from "@quorate/host/offline-tools/defrag-and-migrate";
import { type Copy, readDirectory } from "@quorate/host/offline-tools/recovery-source";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { clientOf } from "@quorate/host/recovery/peer-port-client";
import { writeSwitchOutcome } from "@quorate/host/recovery/switch-request";
import { exists } from "@quorate/host/system/file-lookup";
import { removeFileDurably } from "@quorate/host/system/private-file";
import { copyTree, layoutProblem, markerPath } from "@quorate/lifecycle";
import { askForJoinToken } from "@quorate/lifecycle/bootstrap/secret-discovery";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import {
  awaitedIdentity,
  heldText,
  type SwitchRequest,
  switchProblem,
  switchRequestIn,
  unmergedOfLeft,
} from "@quorate/lifecycle/join/cluster-switch";
import { codeIn, decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { BootstrapError, fanOut, type Platform } from "@quorate/member";
import { parseUrl } from "@quorate/membership";
import { silentLog, throwIfBroken } from "@quorate/platform";
import { Handshakes } from "../bootstrap/discovery-handshake.ts";
import { JoiningMember } from "../join/joining-member.ts";
import { UnmergedWritesFile } from "./unmerged-writes-file.ts";

/**
 * Leaves the old cluster after the other cluster has admitted the member. Quarantines the member's files, and resolves
 * with the configuration with which to reopen the member.
 */
type Leave = () => Promise<Config>;

const RESPONSE_TIMEOUT_MS_MIN = 2000;

/**
 * Executes the switch request in the data directory, while the member is closed. Resolves with the configuration to
 * reopen the member with, or with null if nothing has changed. Rejects with file system errors.
 */
export async function switchAsRequested(config: Config, platform: Platform): Promise<Config | null> {
  const { dataDirectory } = config;
  const path = markerPath(dataDirectory, "switchRequested");
  let leave: Leave;
  try {
    const text = readFileSync(path, "utf8");
    if (!removeFileDurably(path)) throw new BootstrapError("the request to rejoin has been withdrawn");
    leave = await admission(config, switchRequestIn(text), true, platform);
  } catch (error) {
    throwIfBroken(error);
    platform.log.warn("this member stays in its cluster", { error });
    writeSwitchOutcome(dataDirectory, { isDone: false, text: (error as Error).message });
    return null;
  }
  const { admitted, text } = await leaveCluster(config, leave, platform);
  writeSwitchOutcome(dataDirectory, { isDone: true, text });
  return admitted;
}

/**
 * Moves this member to another cluster during startup. The start has failed with `failure`, because the token in --join
 * belongs to that other cluster. Resolves with the configuration to reopen the member with, like
 * {@link switchAsRequested}. Rejects with BootstrapError if the member cannot move.
 */
export async function switchAtStart(config: Config, failure: Error, platform: Platform): Promise<Config> {
  const leave = await admission(config, { token: config.builtInCa!.joinToken! }, false, platform).catch(
    (error: Error) => {
      if (!(error instanceof BootstrapError)) throw error;
      const text = `${failure.message}. This member does not move to that cluster, because ${error.message}`;
      throw new BootstrapError(text, { cause: error });
    },
  );
  return (await leaveCluster(config, leave, platform)).admitted;
}

/**
 * Asks the other cluster to admit this member. Resolves with a function that performs the move; until it is called, the
 * member stays in its own cluster. `isExplicit` is true if the operator requested the move with `cluster rejoin`.
 * Rejects with a BootstrapError whose message is written to follow the word "because".
 */
async function admission(
  config: Config,
  request: SwitchRequest,
  isExplicit: boolean,
  platform: Platform,
): Promise<Leave> {
  const cached = readCachedMemberList(config.dataDirectory);
  const secret = config.builtInCa?.autoBootstrap?.secret;
  const problem =
    switchProblem(cached, request, config.builtInCa !== null, secret !== undefined) ??
    layoutProblem(config, filesOf(platform));
  if (problem !== null) throw new BootstrapError(problem);
  if (await isRunningIn(config.dataDirectory)) {
    throw new BootstrapError('it runs in another process: "quorate cluster rejoin TOKEN" moves a running member');
  }
  if ("token" in request) return admissionByToken(config, request.token, isExplicit, platform);
  if (secret === undefined) return admissionByFlags(config, request.peerUrls, cached!, platform);
  // In the discovery handshake each side proves that it knows the join secret, so neither side has to trust the other's
  // CA.
  const network = await Handshakes.of(secret, platform.timers);
  const decision = await askForJoinToken(request.peerUrls.map(parseUrl), network, request.peerUrls.join());
  if (decision.kind === "join") return admissionByToken(config, decision.token, isExplicit, platform);
  throw new BootstrapError(
    `its join secret gets it no join token${decision.kind === "wait" ? `: ${decision.why}` : ""}`,
  );
}

async function admissionByToken(
  config: Config,
  token: string,
  isExplicit: boolean,
  platform: Platform,
): Promise<Leave> {
  const ca = new BuiltInCa(config.builtInCa!.directory);
  if (ca.knows(decodeJoinToken(token).authority)) {
    throw new BootstrapError("the join token is one of its own cluster");
  }
  const answer = await new JoiningMember(token, config.advertisePeerUrls[0]!, platform).certificateFor(ca);
  // If the other cluster has no member at this machine's address, it may be unrelated to this member: someone may have
  // used --join with the wrong data directory. So move to it only if the operator explicitly asked for that.
  if (!isExplicit && answer.hasMemberThere !== true) {
    throw new BootstrapError('that has no member at this address: "quorate cluster rejoin TOKEN" moves it anyway');
  }
  return async () => {
    copyCaIntoMember(ca.directory, config.dataDirectory, platform);
    await quarantine(config, "split", platform);
    ca.accept(answer.certificate, answer.authority, codeIn(token));
    return { ...config, builtInCa: { ...config.builtInCa!, joinToken: token } };
  };
}

/**
 * Durably copies the old CA into the member directory, so that it is quarantined with the data. The old cluster's client
 * certificates are valid only with that CA, whose original is overwritten next.
 */
export function copyCaIntoMember(caDirectory: string, dataDirectory: string, platform: Platform): void {
  const [files, copy] = [filesOf(platform), `${dataDirectory}/member/authority`];
  files.makeDurably(copy);
  copyTree(caDirectory, copy, files);
}

async function admissionByFlags(
  config: Config,
  peerUrls: readonly string[],
  own: CachedMemberList,
  platform: Platform,
): Promise<Leave> {
  const client = clientOf(config, platform);
  const timeoutMs = Math.max(RESPONSE_TIMEOUT_MS_MIN, electionMsOf(config));
  const { answers, problems } = await fanOut(peerUrls, (url) => client.members([url], timeoutMs));
  if (answers.size === 0) throw new BootstrapError(problems.join("; "));
  const identity = awaitedIdentity([...answers.values()], own, config.advertisePeerUrls);
  if (identity === null) {
    const place = config.advertisePeerUrls.join();
    throw new BootstrapError(
      `no other cluster is waiting for a new member at ${place}: run "quorate cluster replace" there first`,
    );
  }
  return async () => {
    // This member's flags describe its old cluster, so with an empty directory it would bootstrap an empty cluster
    // again. To prevent that, prepare a WAL that already holds its cluster ID and member ID in the other cluster. IDs
    // stored in the WAL override the flags.
    stageFollower(config.dataDirectory, identity, platform);
    await adoptStaged(config, platform);
    return config;
  };
}

async function leaveCluster(
  config: Config,
  leave: Leave,
  platform: Platform,
): Promise<{ admitted: Config; text: string }> {
  const copy = await contentsOf(config, platform);
  const cached = readCachedMemberList(config.dataDirectory)!;
  const held = heldText(copy?.revision ?? null, cached);
  const record = unmergedOfLeft(copy, cached, config.advertisePeerUrls[0]!, platform.clock.wallMs());
  const unmerged = new UnmergedWritesFile(config.dataDirectory, platform.log);
  const quarantineDirectory = resolve(quarantineDirectoryOf(config.dataDirectory));
  const names = (): string[] => (exists(quarantineDirectory) ? readdirSync(quarantineDirectory) : []);
  const before = names();
  // This member may hold writes that the other cluster lacks. Record that before moving its files into quarantine.
  // Otherwise a crash could leave such writes in quarantine without `cluster status` reporting them.
  if (record !== null) unmerged.replace(record);
  const admitted = await leave();
  const path = resolve(quarantineDirectory, names().find((name) => !before.includes(name)) ?? "");
  if (record !== null) unmerged.replace({ ...record, forRoot: { directory: path } });
  const directory = shellQuote(path);
  const target = config.builtInCa === null ? ` --endpoints=${shellQuote(config.advertiseClientUrls[0]!)}` : "";
  // Both clusters of the split brain started empty, so revision 1 is the only history that they have in common.
  const text =
    `The data of the cluster that ran here is quarantined in ${directory}. It holds ${held}. To list them and apply them to the other ` +
    `cluster, run here: quorate cluster merge ${directory} --after-revision 1${target}`;
  platform.log.warn("this member has left its cluster, and joins the one that claims its address", { advice: text });
  return { admitted, text };
}

/**
 * Reads the member's data with all WAL entries applied. Resolves with null if the data is unreadable, which must not
 * prevent ending the split brain.
 */
async function contentsOf({ dataDirectory, walDirectory }: Config, platform: Platform): Promise<Copy | null> {
  const scratch = `${dataDirectory}/member.counting`;
  rmSync(scratch, { recursive: true, force: true });
  try {
    const silent = { ...platform, log: silentLog, raftLog: silentLog };
    return await readDirectory({ dataDirectory, walDirectory }, scratch, silent);
  } catch (error) {
    throwIfBroken(error);
    platform.log.warn("cannot count the changes of this member's cluster", { error });
    return null;
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}
