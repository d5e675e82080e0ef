/** `quorate ctl alarm`, `defrag`, `downgrade` and `move-leader`. */
import { AlarmAction, AlarmType, DowngradeAction } from "@quorate/api";
import { type AlarmMember, AlarmResponse, DowngradeResponse, MoveLeaderResponse } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import { formatDuration } from "@quorate/platform";
import { type CommandError, UsageError } from "../../command/errors.ts";
import { parseUint64 } from "../../command/go-formatting.ts";
import { fieldLines, messageResult } from "../../command/result-printer.ts";
import { AlreadyReportedError, CLUSTER_FLAG, endpointsOf, withEndpoint } from "../../session/each-endpoint.ts";
import type { Session } from "../../session/session.ts";
import { type CtlCommand, type CtlGroup, failureOf, onlyOperand } from "../../session/session-command.ts";

export const alarm: CtlGroup = {
  name: "alarm",
  summary: "Alarm related commands. Use `quorate ctl alarm --help` to see subcommands",
  description: "Alarm related commands",
  commands: [
    {
      name: "disarm",
      summary: "Disarms all alarms",
      async run(session, operands) {
        if (operands.length > 0) throw new UsageError("alarm disarm command accepts no arguments");
        const active = await session.call(methods.alarm, { action: AlarmAction.GET });
        const alarms = [];
        for (const { memberID, alarm: type } of active.alarms) {
          const request = { action: AlarmAction.DEACTIVATE, memberID, alarm: type };
          alarms.push(...(await session.call(methods.alarm, request)).alarms);
        }
        // The printed result merges zero or more Alarm responses, so it has no response header.
        print(session, { ...active, header: undefined, alarms });
      },
    },
    {
      name: "list",
      summary: "Lists all alarms",
      async run(session, operands) {
        if (operands.length > 0) throw new UsageError("alarm list command accepts no arguments");
        print(session, await session.call(methods.alarm, { action: AlarmAction.GET }));
      },
    },
  ],
};

const NAMES: readonly string[] = Object.keys(AlarmType);

function print(session: Session, response: AlarmResponse): void {
  const { header, alarms } = response;
  const fieldsOf = ({ memberID, alarm: type }: AlarmMember): string =>
    `${fieldLines({ MemberID: session.printer.id(memberID), AlarmType: NAMES[type] ?? type })}\n`;
  session.print(
    messageResult(AlarmResponse, response, {
      simple: () => alarms.map(({ memberID, alarm: type }) => `memberID:${memberID} alarm:${NAMES[type] ?? type}\n`),
      fields: (printer) => printer.headerFields(header) + alarms.map(fieldsOf).join(""),
    }),
  );
}

export const defrag: CtlCommand = {
  name: "defrag",
  summary: "Defragments the storage of the etcd members with given endpoints",
  flags: [CLUSTER_FLAG],
  async run(session) {
    const failures: CommandError[] = [];
    for (const name of await endpointsOf(session)) {
      const startedMs = performance.now();
      const took = (): string => `took ${formatDuration(performance.now() - startedMs)}`;
      try {
        await withEndpoint(session, name, (member) => member.call(methods.defragment, {}));
        session.printLine(`Finished defragmenting etcd member[${name}]. ${took()}`);
      } catch (error) {
        failures.push(failureOf(error));
        session.io.err(`Failed to defragment etcd member[${name}]. ${took()}. (${failures.at(-1)!.message})\n`);
      }
    }
    if (failures.length > 0) throw new AlreadyReportedError(failures);
  },
};

export const DOWNGRADE: CtlGroup = {
  name: "downgrade",
  summary: "Downgrade related commands. Use `quorate ctl downgrade --help` to see subcommands",
  description: "Downgrade related commands",
  commands: [
    command("validate", DowngradeAction.VALIDATE, "Validate downgrade capability before starting downgrade"),
    command("enable", DowngradeAction.ENABLE, "Start a downgrade action to cluster"),
    command("cancel", DowngradeAction.CANCEL, "Cancel the ongoing downgrade action to cluster"),
  ],
};

function command(name: string, action: number, summary: string): CtlCommand {
  const takesVersion = action !== DowngradeAction.CANCEL;
  return {
    name,
    operands: takesVersion ? "<TARGET_VERSION>" : "",
    summary,
    async run(session, operands) {
      const [version] = takesVersion ? operands : [""];
      if (version === undefined) throw new UsageError("TARGET_VERSION not provided");
      if (takesVersion && operands.length > 1) throw new UsageError("too many arguments");
      if (takesVersion && version === "") throw new UsageError("target version not provided");
      const response = await session.call(methods.downgrade, { action, version }, { mayLackLeader: true });
      const done = `Downgrade ${name} success, cluster version ${response.version}\n`;
      session.print(messageResult(DowngradeResponse, response, { simple: () => [done] }));
    },
  };
}

export const moveLeader: CtlCommand = {
  name: "move-leader",
  operands: "<transferee-member-id>",
  summary: "Transfers leadership to another etcd cluster member.",
  async run(session, operands) {
    const targetID = parseUint64(
      onlyOperand(operands, "move-leader command needs 1 argument"),
      16,
      (message) => new UsageError(message),
    );
    const endpoints = await endpointsOf(session, false);
    for (const name of endpoints) {
      const isDone = await withEndpoint(session, name, async (member) => {
        const { header, leader } = await member.call(methods.status, {});
        if (header!.memberId !== leader) return false;
        const response = await member.call(methods.moveLeader, { targetID });
        const done = `Leadership transferred from ${leader.toString(16)} to ${targetID.toString(16)}\n`;
        session.print(messageResult(MoveLeaderResponse, response, { simple: () => [done] }));
        return true;
      });
      if (isDone) return;
    }
    throw new UsageError(`no leader endpoint given at [${endpoints.join(" ")}]`);
  },
};
