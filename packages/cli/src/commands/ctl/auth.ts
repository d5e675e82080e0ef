/** The authentication and RBAC commands: `quorate ctl auth`, `user` and `role`. */

import { PermissionType, prefixEnd } from "@quorate/api";
import { AuthRoleGetResponse, type Permission } from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import { decodeText } from "@quorate/platform/text-decoding";
import { UsageError } from "../../command/errors.ts";
import type { Flag } from "../../command/flags.ts";
import { type FlagValues, flag } from "../../command/flags.ts";
import { quoted } from "../../command/go-formatting.ts";
import { bytesOf, type KeyRange } from "../../command/input-parsing.ts";
import { messageResult, type OutputChunks, type Result } from "../../command/result-printer.ts";
import type { CommandIo, Session } from "../../session/session.ts";
import { type CtlGroup, failureOf, onlyOperand } from "../../session/session-command.ts";

export const auth: CtlGroup = {
  name: "auth",
  summary: "Enable or disable authentication. Use `quorate ctl auth --help` to see subcommands",
  description: "Enable or disable authentication",
  commands: [
    {
      name: "enable",
      summary: "Enables authentication",
      async run(session, operands) {
        if (operands.length > 0) throw new UsageError("auth enable command does not accept any arguments");
        await enable(session);
        session.printLine("Authentication Enabled");
      },
    },
    {
      name: "disable",
      summary: "Disables authentication",
      async run(session, operands) {
        if (operands.length > 0) throw new UsageError("auth disable command does not accept any arguments");
        await session.call(methods.authDisable, {});
        session.printLine("Authentication Disabled");
      },
    },
    {
      name: "status",
      summary: "Returns authentication status",
      async run(session, operands) {
        if (operands.length > 0) throw new UsageError("auth status command does not accept any arguments");
        await session.show(methods.authStatus, {}, ({ enabled, authRevision }) => ({
          simple: () => [`Authentication Status: ${enabled}\nAuthRevision: ${authRevision}\n`],
        }));
      },
    },
  ],
};

const ROOT = "root";

/**
 * Enables authentication, which requires a user root with the role root. If the role is missing, creates and grants it.
 */
async function enable(session: Session): Promise<void> {
  try {
    await session.call(methods.authEnable, {});
  } catch (error) {
    if (!failureOf(error).message.endsWith("root user does not have root role")) throw error;
    await session.call(methods.roleAdd, { name: ROOT });
    await session.call(methods.userGrantRole, { user: ROOT, role: ROOT });
    await session.call(methods.authEnable, {});
  }
}

export const user: CtlGroup = {
  name: "user",
  summary: "User related commands. Use `quorate ctl user --help` to see subcommands",
  description: "User related commands",
  commands: [
    {
      name: "add",
      operands: "<user name or user:password> [options]",
      summary: "Adds a new user",
      flags: [
        flag("interactive", "bool", "Read password from stdin instead of interactive terminal", "true"),
        flag("new-user-password", "string", "Supply password from the command line flag"),
        flag("no-password", "bool", "Create a user without password (CN based auth only)"),
      ],
      async run(session, operands) {
        if (operands.length !== 1) throw new UsageError("user add command requires user name as its argument");
        const { values, io } = session;
        const noPassword = values.isTrue("no-password");
        let [name = ""] = operands;
        let password = noPassword ? "" : values.text("new-user-password");
        if (!noPassword && password === "") {
          const colon = name.indexOf(":");
          if (colon === 0) throw new UsageError("empty user name is not allowed");
          if (colon > 0) [name, password] = [name.slice(0, colon), name.slice(colon + 1)];
          else password = await newPassword(name, values.isTrue("interactive"), io);
        }
        await session.change(methods.userAdd, { name, password, options: { noPassword } }, `User ${name} created`);
      },
    },
    {
      name: "delete",
      operands: "<user name>",
      summary: "Deletes a user",
      async run(session, operands) {
        const name = onlyOperand(operands, "user delete command requires user name as its argument");
        await session.change(methods.userDelete, { name }, `User ${name} deleted`);
      },
    },
    {
      name: "get",
      operands: "<user name> [options]",
      summary: "Gets detailed information of a user",
      flags: [flag("detail", "bool", "Show permissions of roles granted to the user")],
      async run(session, operands) {
        const name = onlyOperand(operands, "user get command requires user name as its argument");
        if (!session.values.isTrue("detail")) {
          await session.show(methods.userGet, { name }, ({ roles }) => ({
            simple: () => [`User: ${name}\nRoles:${roles.map((role) => ` ${role}`).join("")}\n`],
          }));
          return;
        }
        const { roles } = await session.call(methods.userGet, { name });
        session.printLine(`User: ${name}`);
        for (const role of roles) {
          session.printLine("");
          session.print(roleResult(role, await session.call(methods.roleGet, { role })));
        }
      },
    },
    {
      name: "list",
      summary: "Lists all users",
      async run(session, operands) {
        if (operands.length > 0) throw new UsageError("user list command requires no arguments");
        await session.show(methods.userList, {}, ({ users }) => ({ simple: () => users.map((name) => `${name}\n`) }));
      },
    },
    {
      name: "passwd",
      operands: "<user name> [options]",
      summary: "Changes password of user",
      flags: [flag("interactive", "bool", "If true, read password from stdin instead of interactive terminal", "true")],
      async run(session, operands) {
        const name = onlyOperand(operands, "user passwd command requires user name as its argument");
        const password = await newPassword(name, session.values.isTrue("interactive"), session.io);
        await session.change(methods.userChangePassword, { name, password }, "Password updated");
      },
    },
    {
      name: "grant-role",
      operands: "<user name> <role name>",
      summary: "Grants a role to a user",
      async run(session, operands) {
        if (operands.length !== 2) {
          throw new UsageError("user grant command requires user name and role name as its argument");
        }
        const [name = "", role = ""] = operands;
        await session.change(methods.userGrantRole, { user: name, role }, `Role ${role} is granted to user ${name}`);
      },
    },
    {
      name: "revoke-role",
      operands: "<user name> <role name>",
      summary: "Revokes a role from a user",
      async run(session, operands) {
        if (operands.length !== 2) {
          throw new UsageError("user revoke-role requires user name and role name as its argument");
        }
        const [name = "", role = ""] = operands;
        await session.change(methods.userRevokeRole, { name, role }, `Role ${role} is revoked from user ${name}`);
      },
    },
  ],
};

/**
 * Prompts for a new password twice, or reads it from one line of stdin. Throws CommandError if a typed password is
 * empty or the two entries differ.
 */
async function newPassword(user: string, isInteractive: boolean, { stdin, askPassword }: CommandIo): Promise<string> {
  if (!isInteractive) return await firstWord(stdin);
  const password = await askPassword(`Password of ${user}: `);
  if (password === "") throw new UsageError("empty password");
  const again = await askPassword(`Type password of ${user} again for confirmation: `);
  if (again !== password) throw new UsageError("given passwords are different");
  return password;
}

async function firstWord(stdin: NodeJS.ReadableStream): Promise<string> {
  const chunks: Buffer[] = [];
  for await (const chunk of stdin) {
    chunks.push(Buffer.from(chunk));
    if (chunk.includes("\n")) break;
  }
  return /^[^\S\n]*(\S*)/.exec(decodeText(Buffer.concat(chunks)))![1]!;
}

const TYPES: Readonly<Record<string, number>> = {
  read: PermissionType.READ,
  write: PermissionType.WRITE,
  readwrite: PermissionType.READWRITE,
};

export const role: CtlGroup = {
  name: "role",
  summary: "Role related commands. Use `quorate ctl role --help` to see subcommands",
  description: "Role related commands",
  commands: [
    {
      name: "add",
      operands: "<role name>",
      summary: "Adds a new role",
      async run(session, operands) {
        const name = onlyOperand(operands, "role add command requires role name as its argument");
        await session.change(methods.roleAdd, { name }, `Role ${name} created`);
      },
    },
    {
      name: "delete",
      operands: "<role name>",
      summary: "Deletes a role",
      async run(session, operands) {
        const name = onlyOperand(operands, "role delete command requires role name as its argument");
        await session.change(methods.roleDelete, { role: name }, `Role ${name} deleted`);
      },
    },
    {
      name: "get",
      operands: "<role name>",
      summary: "Gets detailed information of a role",
      async run(session, operands) {
        const name = onlyOperand(operands, "role get command requires role name as its argument");
        session.print(roleResult(name, await session.call(methods.roleGet, { role: name })));
      },
    },
    {
      name: "list",
      summary: "Lists all roles",
      async run(session, operands) {
        if (operands.length > 0) throw new UsageError("role list command requires no arguments");
        await session.show(methods.roleList, {}, ({ header, roles }) => ({
          simple: () => roles.map((name) => `${name}\n`),
          fields: (printer) =>
            `${printer.headerFields(header)}"Roles" :${roles.map((name) => ` ${quoted(name)}`).join("")}\n`,
        }));
      },
    },
    {
      name: "grant-permission",
      operands: "[options] <role name> <permission type> <key> [endkey]",
      summary: "Grants a key to a role",
      flags: rangeFlags("grant"),
      async run(session, operands) {
        if (operands.length < 3) {
          throw new UsageError(
            "role grant command requires role name, permission type, and key [endkey] as its argument",
          );
        }
        const [name = "", type = "", ...keys] = operands;
        const permType = TYPES[type.toLowerCase()];
        if (permType === undefined) throw new UsageError(`invalid permission type: ${type}`);
        const perm = { permType, ...permittedRange(session.values, keys) };
        await session.change(methods.roleGrantPermission, { name, perm }, `Role ${name} updated`);
      },
    },
    {
      name: "revoke-permission",
      operands: "<role name> <key> [endkey]",
      summary: "Revokes a key from a role",
      flags: rangeFlags("revoke"),
      async run(session, operands) {
        if (operands.length < 2) {
          throw new UsageError("role revoke-permission command requires role name and key [endkey] as its argument");
        }
        const [name = "", ...keys] = operands;
        const range = permittedRange(session.values, keys);
        const end = Buffer.from(range.rangeEnd).toString();
        const bounded = end === "\0" ? "<open ended>" : `${end})`;
        const done = `Permission of ${end === "" ? `key ${keys[0]}` : `range [${keys[0]}, ${bounded}`} is revoked from role ${name}`;
        await session.change(methods.roleRevokePermission, { role: name, ...range }, done);
      },
    },
  ],
};

function rangeFlags(verb: "grant" | "revoke"): Flag[] {
  const fromKey = "a permission of keys that are greater than or equal to the given key using byte compare";
  return [flag("prefix", "bool", `${verb} a prefix permission`), flag("from-key", "bool", `${verb} ${fromKey}`)];
}

function roleResult(name: string, response: AuthRoleGetResponse): Result {
  const { header, perm } = response;
  const keysFor = (type: number): OutputChunks =>
    perm.filter(({ permType }) => permType === type || permType === PermissionType.READWRITE).flatMap(permissionLine);
  return messageResult(AuthRoleGetResponse, response, {
    simple() {
      if (name === "root" && perm.length === 0) {
        return [`Role ${name}\nKV Read:\n\t[, <open ended>\nKV Write:\n\t[, <open ended>\n`];
      }
      const reads = keysFor(PermissionType.READ);
      return [`Role ${name}\nKV Read:\n`, ...reads, "KV Write:\n", ...keysFor(PermissionType.WRITE)];
    },
    fields: (printer) =>
      printer.headerFields(header) +
      perm
        .map(({ permType, key, rangeEnd }) => {
          const type = Object.keys(PermissionType)[permType] ?? permType;
          return `"PermType" :  ${type}\n"Key" : ${quoted(key)}\n"RangeEnd" : ${quoted(rangeEnd)}\n`;
        })
        .join(""),
  });
}

function permissionLine({ key, rangeEnd }: Permission): OutputChunks {
  if (rangeEnd.length === 0) return ["\t", key, "\n"];
  const isOpen = rangeEnd.length === 1 && rangeEnd[0] === 0;
  const isPrefix = key.length > 0 && Buffer.compare(prefixEnd(key), rangeEnd) === 0;
  const end = isOpen ? ["<open ended>"] : [rangeEnd, ")"];
  return ["\t[", key, ", ", ...end, ...(isPrefix ? [" (prefix ", key, ")"] : []), "\n"];
}

/** Returns the key range of a permission. Throws CommandError if the flags contradict each other or the arguments. */
function permittedRange(values: FlagValues, [key = "", end]: readonly string[]): KeyRange {
  const [isPrefix, isFromKey] = [values.isTrue("prefix"), values.isTrue("from-key")];
  if (isPrefix && isFromKey && (key === "" || end === undefined)) {
    throw new UsageError("--from-key and --prefix flags are mutually exclusive");
  }
  const open = Buffer.from([0]);
  if (key === "") return { key: open, rangeEnd: isPrefix || isFromKey ? open : Buffer.alloc(0) };
  if (end !== undefined) {
    if (isPrefix) throw new UsageError("unexpected endkey argument with --prefix flag");
    if (isFromKey) throw new UsageError("unexpected endkey argument with --from-key flag");
    return { key: bytesOf(key), rangeEnd: bytesOf(end) };
  }
  const first = bytesOf(key);
  return { key: first, rangeEnd: isPrefix ? prefixEnd(first) : isFromKey ? open : Buffer.alloc(0) };
}
