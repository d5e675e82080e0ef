import { exitCommand } from "@quorate/host/system/process-exit";
import { lacksSpace } from "@quorate/platform";
import type { Definition } from "../../command/command.ts";
import { DRY_RUN_FLAG, YES_FLAG } from "../../command/confirmation.ts";
import { CommandError, throwAsFailure, UsageError } from "../../command/errors.ts";
import type { Flag, FlagValues } from "../../command/flags.ts";
import { printWarning } from "../../command/lines.ts";
import { onSignals } from "../../command/signals.ts";
import { adviceAfterRefusal } from "../../connection/kubeadm/kubeadm-advice.ts";
import { ownMemory } from "../../memory/own-process.ts";
import { IDENTITY_FLAGS, openRecoveryContext } from "../../recovery/recovery-context.ts";

const RECOVERY_FLAGS: readonly Flag[] = [
  DRY_RUN_FLAG,
  YES_FLAG,
  {
    name: "data-dir",
    type: "string",
    placeholder: "DIR",
    help: "The data directory of the member on this machine, or that of cluster up. Default: $ETCD_DATA_DIR, or the one that is found.",
  },
  { name: "wal-dir", type: "string", placeholder: "DIR", help: "Where its WAL is, if it was started with --wal-dir." },
  {
    name: "address",
    type: "string",
    placeholder: "ADDRESS",
    help: "On a machine without a member: as for quorate serve.",
  },
  {
    name: "peer-url",
    type: "string",
    placeholder: "URL",
    help: "On a machine without a member, instead: where other members will find it.",
  },
  ...IDENTITY_FLAGS,
  {
    name: "cacert",
    type: "string",
    placeholder: "FILE",
    help: "With certificates of your own: the CA of the members' peer ports.",
  },
  { name: "cert", type: "string", placeholder: "FILE", help: "A client certificate that these ports accept." },
  { name: "key", type: "string", placeholder: "FILE", help: "The key of that certificate." },
];

const RESTORE_FLAGS: readonly Flag[] = [
  {
    name: "to",
    type: "string",
    placeholder: "MOMENT",
    help: 'Restore a moment from a continuous backup: a time such as 14:05 or "2026-12-24 18:00:30", a revision, or latest.',
  },
  {
    name: "from",
    type: "string",
    placeholder: "PLACE",
    help: "The backup destination, a directory or s3://BUCKET/PREFIX, that has a BACKUP of that name. Default: the --backup-to of the member here.",
  },
  ...RECOVERY_FLAGS,
];

const HOW_TO_RUN = `    Run it on the machine of one member, which may keep running. Other running members join the new cluster automatically, and every
    member quarantines its old files in aside/ of its data directory. The revision is raised, so that clients' watches resync.`;
const EPILOG =
  "Exit codes: 0 the new cluster serves, or is ready to be started; 1 it is not, and it says why; 2 invalid arguments.";

export const RESCUE_COMMAND: Definition = {
  description: `quorate cluster rescue [COPY...] [flags]
    Recover from quorum loss (disaster recovery), using the newest of the data here, that of running observers, and the COPYs: data
    directories of other members, snapshots and backups. Old members that return later exit, and keep their data.
    Also salvages a corrupt data directory whose member is stopped: it keeps all that is intact, takes the rest from the WAL, the
    COPYs and the member's backups where it can, and names what is lost.
${HOW_TO_RUN}`,
  flags: RECOVERY_FLAGS,
  epilog: EPILOG,
  run: (values, names) => run(values, names, true),
};

export const RESTORE_COMMAND: Definition = {
  description: `quorate cluster restore BACKUP [flags]
    Restore from a backup: replace the existing cluster with a new one that has the contents of BACKUP. BACKUP is a name from
    "quorate backup list", an s3:// URL (with the AWS_* variables), a snapshot file, or a data directory.
    With --to, it restores that moment from the increments of --backup-continuous, and BACKUP may be left out.
    An encrypted backup needs --identity. On a machine without the built-in CA it also restores the CA, so client files keep working.
${HOW_TO_RUN}`,
  flags: RESTORE_FLAGS,
  epilog: EPILOG,
  run: (values, names) => run(values, names, false),
};

const MEMORY_ADVICE =
  "Nothing was changed. This command loads all keys and leases once more. Raise the memory limit to twice what a member " +
  "with this data uses, plus 128 MiB, and run it again.";

async function run(values: FlagValues, names: readonly string[], isRescue: boolean): Promise<number> {
  if (!isRescue && (names.length > 1 || (names.length === 0 && !values.isSet("to"))))
    throw new UsageError("name one backup");
  // Imported lazily, because shell completion imports this file.
  const { recover } = await import("../../recovery/cluster-recovery.ts");
  ownMemory.advice = MEMORY_ADVICE;
  const context = await openRecoveryContext(values).catch(throwRecoveryFailure);

  // This command writes the recovered data into the running member's directory, for the member to pick up. If a signal
  // interrupts the command, withdraw that data, so that the recovery cannot take effect unexpectedly later.
  process.once("exit", () => closeAtExit(context.recoveryTarget));
  onSignals(["SIGINT", "SIGTERM", "SIGHUP"], () => exitCommand(1));

  try {
    await recover(context, isRescue, names).catch((error: Error) => {
      const isRefusal = error instanceof CommandError && !(error instanceof UsageError);
      if (context.kubeadm === null || !isRefusal) return throwRecoveryFailure(error);

      throw new CommandError([...error.lines, ...adviceAfterRefusal(error.message, context.kubeadm)], {
        cause: error,
      });
    });
    return 0;
  } finally {
    context.recoveryTarget.close();
  }
}

/**
 * Never throws. `process.exit` would pass the error to its caller, which may be reading a copy, and would report the copy as
 * corrupt.
 */
function closeAtExit(target: { close(): void }): void {
  try {
    target.close();
  } catch (error) {
    const risk =
      'If recovered data is left, the member may still switch to it; "quorate cluster status" shows the result';
    printWarning(`Warning: could not clean up (${(error as Error).message}). ${risk}.`);
  }
}

function throwRecoveryFailure(error: Error): never {
  if (!lacksSpace(error)) return throwAsFailure(error);
  throw new CommandError(
    "the volume of the data directory is full. This command needs free space for up to five copies of the database and one of the WAL, " +
      `and more if other copies are named: free some space, and run it again (${error.message})`,
    { cause: error },
  );
}
