/** Warns of new client files whose user does not exist, because members will deny their requests. */
import { methods } from "@quorate/client/cluster";
import { endpointAt, type Route } from "../connection/member-on-this-host.ts";
import { ownCommand } from "../connection/suggested-commands.ts";

/**
 * Returns a warning for each name that is no user's, or one that says why that is unknown. `route` is null if no member
 * has responded. A cluster without any users takes every name, and gets no warning.
 */
export async function missingUserWarnings(names: readonly string[], route: Route | null): Promise<string[]> {
  const unchecked = (why: string): string[] => [
    `Note: whether ${names.length === 1 ? `the user ${names[0]} exists` : "these users exist"} was not checked: ${why}.`,
  ];
  if (route === null) return unchecked("the member is not serving, or needs root's --client-file or --user");

  const endpoint = endpointAt(route);
  try {
    const { users } = await endpoint.call(methods.userList, {});
    const missing = users.length === 0 ? [] : names.filter((name) => !users.includes(name));
    return missing.map(
      (name) =>
        `Warning: there is no user ${name}, so its file is refused while authentication is on. ` +
        `Root adds it with: ${ownCommand()} ctl user add ${name} --no-password`,
    );
  } catch (error) {
    const { message } = error as Error;
    return unchecked(
      /permission denied|user name/.test(message) ? "that needs root's --client-file or --user" : message,
    );
  } finally {
    endpoint.close();
  }
}
