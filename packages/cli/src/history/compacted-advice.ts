/** Tells the user of `quorate get --rev` how to read a compacted revision from the members' continuous backup. */
import { mayHaveIncrements } from "@quorate/backups/catalog/reading-plan";
import { StoreError } from "@quorate/client";
import { printable } from "@quorate/platform/terminal-text";
import { askCluster } from "../backup/cluster-catalog.ts";
import type { FlagValues } from "../command/flags.ts";
import { connectionFlags, ownCommand, shellQuote } from "../connection/suggested-commands.ts";
import type { Session } from "../session/session.ts";

/** The flags of `get` that select keys, or what is printed of them. */
const SELECTING_SWITCHES = ["prefix", "from-key", "keys-only", "print-value-only", "count-only", "hex", "raw"];

/** The flags of `get` that do not work with --from. */
const QUERY_FLAGS = ["order", "sort-by", "min-create-rev", "max-create-rev", "min-mod-rev", "max-mod-rev"];

/**
 * Resolves with the lines to add to the error, or with null if no continuous backup is known. `typed` are the flags
 * without the environment's, and `keys` the operands.
 */
export async function compactedAdvice(
  session: Session,
  typed: FlagValues,
  keys: readonly string[],
): Promise<string | null> {
  // If the members cannot be asked, the error stands as it is. It says nothing about backups.
  const cluster = await askCluster(session).catch((error: unknown) => {
    if (error instanceof StoreError) return null;
    throw error;
  });
  if (cluster === null || !mayHaveIncrements(cluster)) return null;

  const revision = session.values.integer("rev");
  const file = `revision-${revision}.db`;
  const isEncrypted = cluster.members.some(({ report }) => report.settings?.encryptTo !== undefined);
  const identity = isEncrypted ? ["--identity=FILE"] : [];

  // Without its order or filter, a limit would select other keys.
  const losesQuery = QUERY_FLAGS.some((name) => typed.isSet(name));
  const valueFlags = losesQuery ? ["write-out"] : ["write-out", "limit"];
  const selection = [
    ...SELECTING_SWITCHES.filter((name) => typed.isTrue(name)).map((name) => `--${name}`),
    ...valueFlags.filter((name) => typed.isSet(name)).map((name) => shellQuote(`--${name}=${typed.text(name)}`)),
  ];

  const exporting = [
    ownCommand(),
    `backup export ${file} --to ${revision}`,
    ...identity,
    ...connectionFlags(typed, null),
  ];
  const getting = [ownCommand(), `get --from ${file}`, ...selection, "--", ...keys.map(shellQuote)];

  // A redirection of the whole line would put the export's messages before the exact bytes.
  const valueFile = typed.isTrue("raw") ? `revision-${revision}.value` : null;
  const reading = valueFile === null ? getting.join(" ") : `(umask 077 && ${getting.join(" ")} > ${valueFile})`;

  const command = printable(`${exporting.join(" ")} && ${reading} && rm ${file}`);
  const action = valueFile === null ? "read it" : `save it as ${valueFile}`;
  const how = losesQuery ? ", unsorted and unfiltered," : "";
  return `To ${action}${how} from the continuous backup, through a temporary unencrypted snapshot in this directory:\n  ${command}`;
}
