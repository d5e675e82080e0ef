/** `quorate backup list`: lists the backups that members have taken. */
import { localTimeText, sizeText } from "@quorate/platform/formats";
import { printable } from "@quorate/platform/terminal-text";
import {
  type Inventory,
  inventoryOfDestination,
  inventoryOfMembers,
  type ListedBackup,
} from "../../backup/inventory.ts";
import { seriesWarnings } from "../../backup/series-warnings.ts";
import { placeOf, sourceOf } from "../../backup/source-arguments.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import { Printer, type Result } from "../../command/result-printer.ts";
import { adoptSettingsOfDestination } from "../../connection/kubeadm/kubeadm-member.ts";
import { Columns } from "../../session/output-format.ts";
import type { CtlGroup } from "../../session/session-command.ts";
import { exportCommand } from "./export.ts";

const OVERVIEW = `Members take backups automatically when they are started with

  quorate serve --backup-to DIRECTORY|s3://BUCKET/PREFIX [--backup-every 1h] [--backup-keep 24h,30d]

Each backup is a snapshot that was verified by a test restore against the member's hash. "quorate cluster status" shows the time of
the last backup, and why backups fail. "quorate cluster restore NAME" restores one. With --backup-continuous the members also store
what has changed every 10 s, and "quorate cluster restore --to TIME" restores any moment (point-in-time recovery).`;

export const backup: CtlGroup = {
  name: "backup",
  summary: "Shows the backups that members have taken",
  description: OVERVIEW,
  commands: [
    {
      name: "list",
      operands: "[DESTINATION]",
      summary: "Lists backups with their time, revision and size, the newest last",
      description: `Lists backups with their time, revision and size, the newest last. Without DESTINATION it queries the members,
which needs a role that may observe the cluster if authentication is on. With DESTINATION it lists that directly and needs no
cluster; for s3:// it uses AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_SESSION_TOKEN, AWS_REGION, AWS_ENDPOINT_URL,
AWS_CA_BUNDLE and AWS_S3_ADDRESSING_STYLE, or a profile in ~/.aws, or the role of the pod or the instance.

${OVERVIEW}`,
      examples: `quorate backup list
quorate backup list /var/backups/quorate
quorate backup list s3://backups/quorate -w json`,
      async run(session, operands) {
        if (operands.length > 1) throw new UsageError("backup list takes at most one destination");
        const { environment, err, out } = session.io;
        const place = operands.length === 0 ? undefined : placeOf(sourceOf(operands[0]!, environment));
        if (place === undefined) await session.connect();
        else await adoptSettingsOfDestination(place, environment);

        const printer =
          place === undefined ? session.printer : new Printer(session.values.text("write-out"), false, out);
        const inventory = await (place === undefined
          ? inventoryOfMembers(session)
          : inventoryOfDestination(place, environment));
        for (const problem of inventory.problems) err(`${printable(problem)}\n`);
        if (inventory.places.length === 0) throw noDestinationError(inventory);
        printer.print(resultOf(inventory));
        if (place !== undefined) for (const remark of seriesWarnings(inventory.backups)) err(`${remark}\n`);
      },
    },
    exportCommand,
  ],
};

function noDestinationError({ problems }: Inventory): CommandError {
  const [message, advice] =
    problems.length === 0
      ? ["no member makes backups", "start the members with --backup-to DIRECTORY or --backup-to s3://BUCKET/PREFIX"]
      : [
          "no member has listed its backups",
          '"quorate backup list DESTINATION" lists a directory or a bucket directly',
        ];
  return new CommandError(message, { cause: new Error(advice) });
}

export function resultOf({ clusterId, places, backups, problems }: Inventory): Result {
  const headings = ["TIME", "REVISION", "SIZE", "NAME", ...(clusterId === null ? [] : ["SEEN BY"])];
  const cellsOf = (each: ListedBackup): string[] => {
    const cells = [localTimeText(each.timeMs), String(each.revision), sizeText(each.sizeBytes), printable(each.name)];
    return clusterId === null ? cells : [...cells, printable(each.members.join()) + ownerNote(each, clusterId)];
  };
  const linesOf = (place: string): string[] => {
    const rows = backups.filter((each) => each.place === place).map(cellsOf);
    return rows.length === 0
      ? [`No backups in ${printable(place)}.\n`]
      : [`In ${printable(place)}:\n`, ...new Columns(headings, Infinity).lines(rows).map((line) => `${line}\n`)];
  };
  return {
    simple: () => places.flatMap(linesOf),
    table: () => [[...headings, "PLACE"], backups.map((each) => [...cellsOf(each), printable(each.place)])],
    json: () => {
      const listed = backups.map(({ timeMs, ...rest }) => ({ time: new Date(timeMs).toISOString(), ...rest }));
      return JSON.stringify({ clusterId, places, backups: listed, problems });
    },
  };
}

function ownerNote(backup: ListedBackup, clusterId: string): string {
  if (backup.clusterId !== clusterId) return " (of another or an earlier cluster)";
  if (backup.isOwn) return "";
  return backup.series === ""
    ? " (no owner marker: perhaps of an earlier release)"
    : " (not recorded by this cluster: perhaps a clone's)";
}
