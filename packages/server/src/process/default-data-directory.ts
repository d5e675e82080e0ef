/**
 * Chooses the data directory when --data-dir is not set. This file inspects the working directory and formats the
 * messages; `chooseDirectory` makes the decision.
 */
import { readdirSync } from "node:fs";
import { isIP } from "node:net";
import { networkInterfaces } from "node:os";
import type { Config } from "@quorate/host/config/config";
import { isLoopback } from "@quorate/host/config/listen-urls";
import { configFrom, type FoundSettings } from "@quorate/host/config/read-config";
import { ConfigError } from "@quorate/host/config/settings";
import { readCachedMemberList } from "@quorate/host/data-directory/member-list-cache";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { DirectoryLock, isLockName } from "@quorate/host/system/directory-lock";
import { couldNotLook, existsForThisUser, isAbsence, isDenial } from "@quorate/host/system/file-lookup";
import { chooseDirectory, observerFilePath, type Sibling } from "@quorate/lifecycle";
import { decodeJoinToken } from "@quorate/lifecycle/join/join-token";
import { idText, parseUrl } from "@quorate/membership";
import { nullOnError } from "@quorate/platform";

/**
 * Returns `config` with the data directory to use, plus a warning if the working directory contains other members.
 * Modifies no file. Rejects with {@link ConfigError} if the choice is ambiguous, or the disk fails.
 */
export async function withChosenDirectory(config: Config, found: FoundSettings): Promise<Config> {
  try {
    return await choose(config, found);
  } catch (error) {
    if (!couldNotLook(error)) throw error;
    throw new ConfigError(
      `cannot tell which directory has this member's data: ${error.message}; repair that, or name one with --data-dir`,
    );
  }
}

async function choose(config: Config, found: FoundSettings): Promise<Config> {
  const { builtInCa, dataDirectory } = config;
  if (builtInCa === null || config.observes || isObservers(dataDirectory) || holdsMember(dataDirectory)) return config;
  const { joinToken, autoBootstrap, host } = builtInCa;
  const siblings = await Promise.all(
    (namesIn(".") ?? [])
      .filter((path) => path.endsWith(".etcd") && path !== dataDirectory && holdsMember(path) && !isObservers(path))
      .sort()
      .map((path) => siblingAt(path, host, joinToken)),
  );
  if (siblings.length === 0) return config;
  const admission = joinToken !== null ? "token" : autoBootstrap !== null ? "secret" : "flags";
  const choice = chooseDirectory(siblings, admission);
  switch (choice.kind) {
    case "default": {
      const moved = joinToken === null ? undefined : choice.beside.find(({ address }) => address === "gone");
      const how = moved && `to start that one, replace --join with --address ${host} --data-dir ${moved.path}`;
      return withNotice(
        config,
        `this is a new member without data, in ${dataDirectory}, and not the member in ${pathsOf(choice.beside)}; ${how ?? "--data-dir chooses the directory"}`,
      );
    }
    case "sibling": {
      const { path, address } = choice.sibling;
      const chosen = configFrom({ ...found, settings: new Map([...found.settings, ["data-dir", path]]) });
      if (address === "same") return chosen;
      return withNotice(
        chosen,
        `this machine no longer has the address of the member in ${path}, so that member starts at ${host}, and keeps its directory`,
      );
    }
    case "ambiguous": {
      const moves = choice.candidates.map(({ path }) => `--data-dir ${path}`).join(" or ");
      throw new ConfigError(
        `${dataDirectory} has no data, but there is a stopped member in ${pathsOf(choice.candidates)}: to start that member at ${host}, ` +
          `add ${moves}; to start without its data, add --data-dir ${dataDirectory}`,
      );
    }
  }
}

/** Another user's directory counts as a member's. */
function isObservers(path: string): boolean {
  return existsForThisUser(observerFilePath(path));
}

function withNotice(config: Config, notice: string): Config {
  return { ...config, notices: [...config.notices, notice] };
}

function pathsOf(siblings: readonly Sibling[]): string {
  return siblings.map(({ path }) => path).join(", ");
}

/**
 * True if the directory contains a member's data. A failed first start leaves only a lock and empty directories, which
 * do not count. An unreadable directory does count.
 */
function holdsMember(path: string): boolean {
  if (existsForThisUser(`${path}/authority/has-run`)) return true;
  const names = namesIn(`${path}/member/wal`);
  return names === null || names.some((name) => !isLockName(name));
}

/** Lists a directory. Returns null if permission is denied, and throws other system errors. */
function namesIn(directory: string): string[] | null {
  try {
    return readdirSync(directory);
  } catch (error) {
    if (isAbsence(error)) return [];
    if (isDenial(error)) return null;
    throw error;
  }
}

async function siblingAt(path: string, ownHost: string, joinToken: string | null): Promise<Sibling> {
  if (namesIn(path) === null) return { path, hasUsedToken: false, isRunning: false, address: "other" };
  const memberList = readCachedMemberList(path);
  const url = memberList?.members.find(({ id }) => id === memberList.memberId)?.peerUrls[0];
  const isRunning = await DirectoryLock.isHeld(`${path}/member`);
  // A malformed token is rejected later.
  const id = joinToken === null ? null : nullOnError(() => decodeJoinToken(joinToken).memberId);
  const hasUsedToken = id !== null && (id === memberList?.memberId || usedIdsIn(path).includes(idText(id)));
  const known = { path, hasUsedToken, isRunning };
  if (!existsForThisUser(`${path}/authority`)) return { ...known, address: "none" };
  if (url === undefined) return { ...known, address: "other" };
  const { host } = parseUrl(url);
  return { ...known, address: host === ownHost ? "same" : isGone(host) ? "gone" : "other" };
}

/** Returns none for another user's member, which this process could not start. */
function usedIdsIn(path: string): string[] {
  try {
    return new BuiltInCa(`${path}/authority`).usedIds;
  } catch (error) {
    if (isDenial(error)) return [];
    throw error;
  }
}

function isGone(host: string): boolean {
  const own = Object.values(networkInterfaces()).flatMap((each) => each ?? []);
  return isIP(host) !== 0 && !isLoopback({ host }) && own.every(({ address }) => address !== host);
}
