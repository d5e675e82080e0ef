/**
 * Has a member fill a backup destination with three chains of increments: one from its first start, one after a restart,
 * and one after `cluster restore` has undone the second. Its history is compacted, so earlier values are only in increments.
 */

import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { until } from "../harness/processes.ts";
import { type Contents, type Installation, untilStored } from "./installation.ts";

/** What the member told its clients at some time. */
export interface Moment {
  readonly time: string;
  readonly revision: number;
  readonly contents: Contents;
}

export interface Recording {
  /** The age key of an encrypted destination. It is made for this data, and protects nothing else. */
  readonly identity: string | null;
  readonly moments: Readonly<Record<"filled" | "deleted" | "restarted" | "restored", Moment>>;
}

/** Writes the directory `backups` of the installation. */
export async function writeDestination(
  quorate: Installation,
  { isEncrypted }: { readonly isEncrypted: boolean },
): Promise<Recording> {
  const identity = isEncrypted ? await generateX25519Identity() : null;
  const flags = ["--backup-to=backups", "--backup-continuous=1s"];
  if (identity !== null) flags.push(`--backup-encrypt-to=${await identityToRecipient(identity)}`);
  let member = await quorate.start("writer", { flags });

  const ctl = (...words: string[]): Promise<string> => quorate.ctl(member, ...words);
  const untilBackups = async (count: number): Promise<void> => {
    await until("a chain has begun", () => member.logged("made a backup").length >= count);
    await untilStored(member);
  };
  const storedMoment = async (): Promise<Moment> => {
    const { revision } = JSON.parse(await ctl("get", "app/config", "-w=json")).header;
    await untilStored(member);
    const time = new Date().toISOString();
    await ctl("compaction", String(revision), "--physical");
    return { time, revision, contents: await quorate.contentsOf(member) };
  };

  await untilBackups(1);
  const [, lease] = (await ctl("lease", "grant", "1000000")).split(" ");
  await ctl("user", "add", "alice:secret");
  await ctl("put", "app/config", "v1");
  await ctl("put", "app/jobs/1", "first job");
  await ctl("put", "app/jobs/2", "second job");
  await ctl("put", "app/session", "online", `--lease=${lease}`);
  const filled = await storedMoment();

  await ctl("del", "app/jobs/", "--prefix");
  await ctl("put", "app/config", "v2");
  const deleted = await storedMoment();

  await member.kill("SIGTERM");
  member = await quorate.start("writer", { flags, ports: member.ports });
  await untilBackups(1);
  await ctl("user", "delete", "alice");
  await ctl("lease", "revoke", lease!);
  await ctl("put", "app/config", "v3");
  await ctl("put", "app/mistake", "undone");
  const restarted = await storedMoment();

  await quorate.run(
    "cluster",
    "restore",
    `--to=${deleted.revision}`,
    "--data-dir=writer/data",
    "--yes",
    ...identityFlags(quorate, identity),
  );
  await untilBackups(2);
  await ctl("user", "add", "bob:secret");
  await ctl("put", "app/config", "v4");
  await ctl("put", "app/jobs/3", "third job");
  const restored = await storedMoment();

  await member.kill("SIGTERM");
  return { identity, moments: { filled, deleted, restarted, restored } };
}

/** Saves the identity, if there is one, and returns the flags with which the installation's commands find it. */
export function identityFlags({ directory }: Installation, identity: string | null): string[] {
  if (identity === null) return [];
  writeFileSync(join(directory, "identity"), identity, { mode: 0o600 });
  return ["--identity=identity"];
}
