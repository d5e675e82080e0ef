/** The page "Users and roles", and logging in, in a real browser. */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import { ServerProcess } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { type Page, withPage } from "./browser.ts";
import { JsonApi } from "./json-api.ts";

/** Browsers log every 40x response to their console. */
const REFUSED = /status of 40[0-9]/;

describe("the page about users and roles", { skip: without("chromium") }, () => {
  let member: ServerProcess;
  let api: JsonApi;
  let url: string;
  before(async () => {
    member = await ServerProcess.quorate();
    api = new JsonApi(member.endpoint);
    url = `http://${member.endpoint}/ui/#/access`;
  });
  after(() => member.dispose());

  async function logIn(page: Page, user: string, password: string): Promise<void> {
    await page.type("User", user);
    await page.type("Password", password);
    await page.press("Enter");
  }

  async function tokenOf(name: string, password: string): Promise<string> {
    return (await api.call<{ token: string }>("/v3/auth/authenticate", { name, password })).token;
  }

  it("creates a role and a user with that role", () =>
    withPage(async (page) => {
      await page.open(url);
      await page.untilText("Authentication is off");
      await page.click("New role …", "button");
      await page.type("Name", "app");
      await page.press("Enter");
      await page.untilText("Nothing yet.");
      await page.type("Begin with", "/app/*");
      await page.untilText("Allows: /app/…");
      await page.click("Allow it", "button");
      await page.untilText("read and write /app/…");
      const { perm } = await api.call("/v3/auth/role/get", { role: "app" });
      assert.deepEqual(perm, [{ permType: "READWRITE", key: btoa("/app/"), range_end: btoa("/app0") }]);
      await page.click("← Users and roles", "link");
      await page.click("New user …", "button");
      await page.type("Name", "alice");
      await page.type("Password", "wonderland");
      await page.press("Enter");
      await page.untilText("this user cannot access any key");
      await page.click("Grant this role", "button");
      await page.untilText(/Effective permissions\s+read and write\s+\/app\/…/);
    }));

  it("shows limits, the permission to observe and a suspension as such", () =>
    withPage(async (page) => {
      await api.call("/v3/auth/role/add", { name: "team" });
      await api.call("/v3/auth/role/add", { name: "quorate:suspended" });
      for (const setting of ["observe", "limit:storage=500000000", "limit:leases=10", "limit:leases=9"])
        await api.call("/v3/auth/role/grant", { name: "team", perm: { key: btoa(`quorate:${setting}`) } });
      await api.call("/v3/auth/user/add", { name: "ads", password: "ads" });
      for (const role of ["team", "quorate:suspended"]) await api.call("/v3/auth/user/grant", { user: "ads", role });

      await page.open(`${url}/role/team`);
      await page.untilText(/limit\s+500 MB of storage.*observe\s+the cluster's status/s);
      await page.open(`${url}/user/ads`);
      await page.untilText(/Suspended: .*limit\s+9 leases for each user\s+limit\s+500 MB/s);
      await page.open(url.replace("access", "load"));
      await page.untilText(/role team\s+storage\s+0 B\s+0 % of 500 MB/);

      await api.call("/v3/auth/user/delete", { name: "ads" });
      for (const role of ["team", "quorate:suspended"]) await api.call("/v3/auth/role/delete", { role });
    }));

  it("allows more without taking anything away, up to every key", () =>
    withPage(async (page) => {
      const choose = (position: number, value: string): Promise<void> =>
        page.run(`(select => {
          select.value = "${value}";
          select.dispatchEvent(new Event("change"));
        })(document.querySelectorAll(".grant select")[${position}])`);
      await api.call("/v3/auth/role/add", { name: "more" });
      const range = { key: btoa("/more/"), range_end: btoa("/more0") };
      await api.call("/v3/auth/role/grant", { name: "more", perm: { permType: "READ", ...range } });

      await page.open(`${url}/role/more`);
      await page.type("Begin with", "/more/");
      await choose(0, "write");
      await page.click("Allow it", "button");
      await page.untilText("read and write /more/…");

      await choose(0, "read");
      await choose(1, "all");
      await page.click("Allow it", "button");
      await page.untilText("read every key");
      const { perm } = await api.call("/v3/auth/role/get", { role: "more" });
      assert.deepEqual(perm, [
        { key: btoa("\0"), range_end: btoa("\0") },
        { permType: "READWRITE", ...range },
      ]);

      await page.click("Revoke read every key", "button");
      await page.untilNoText("read every key");
    }));

  it("turns authentication on: adds root, and logs the user in", () =>
    withPage(async (page) => {
      // The page may request the user list just before its login completes.
      page.expectError(REFUSED);
      await page.open(url);
      await page.click("Turn it on …", "button");
      await page.untilText("There is 1 user besides root.");
      await page.type("Password for root", "secret");
      await page.click("Turn it on", "button");
      await page.untilText("Authentication is on");
      await page.untilText("root Log out");
      await assert.rejects(api.put("/app/a", ""), /user name is empty/);
      await api.call("/v3/auth/user/list", {}, await tokenOf("root", "secret"));
    }));

  it("prompts for a login, reports a wrong password, and shows users their permissions", () =>
    withPage(async (page) => {
      page.expectError(REFUSED);
      await page.open(url);
      await page.untilText("You must log in to see this.");
      await page.click("Log in", "button");
      await page.untilText("Password");
      await page.press("Escape");
      await page.untilNoText("Password");
      await page.click("Log in", "button");
      await logIn(page, "alice", "underland");
      await page.untilText("The user or the password is wrong.");
      await logIn(page, "alice", "wonderland");
      await page.untilText("alice Log out");
      await page.untilText("Only users with the role root see all users and roles.");
      await page.untilText(/Effective permissions\s+read and write\s+\/app\/…/);
      await page.click("Leases and locks", "link");
      await page.untilText("Leases");
      await page.click("Log out", "button");
      await page.untilNoText("alice");
    }));

  it("prompts again when the login is no longer valid, and keeps what was typed", () =>
    withPage(async (page) => {
      page.expectError(REFUSED);
      await page.open(`${url}/role/app`);
      await page.click("Log in", "button");
      await logIn(page, "root", "secret");
      await page.type("Begin with", "/typed/");
      // A password change invalidates existing logins.
      const token = await tokenOf("root", "secret");
      await api.call("/v3/auth/user/changepw", { name: "root", password: "secret2" }, token);
      await page.click("Allow it", "button");
      await page.untilText("Your login has expired.");
      await page.type("Password", "secret2");
      await page.press("Enter");
      await page.untilText("root Log out");
      await page.untilText("Allows: /typed/…");
      // The button has the focus again.
      await page.press("Enter");
      await page.untilText("read and write /typed/…");
    }));

  it("turns authentication off", () =>
    withPage(async (page) => {
      page.expectError(REFUSED);
      await page.open(url);
      await page.click("Log in", "button");
      await logIn(page, "root", "secret2");
      await page.click("Turn it off …", "button");
      await page.untilText("anyone who can reach a member may read, change and delete everything");
      await page.click("Disable authentication", "button");
      await page.untilText("Authentication is off");
      await api.put("/app/a", "");
    }));
});

describe("a user without a password", { skip: without("chromium") }, () => {
  async function withMember(use: (page: Page, api: JsonApi, url: string) => Promise<void>): Promise<void> {
    const member = await ServerProcess.quorate();
    try {
      await withPage((page) => {
        page.expectError(REFUSED);
        return use(page, new JsonApi(member.endpoint), `http://${member.endpoint}/ui/#/access`);
      });
    } finally {
      await member.dispose();
    }
  }

  async function turnOn(page: Page, url: string): Promise<void> {
    await page.open(url);
    await page.click("Turn it on …", "button");
    await page.type("Password for root", "secret");
    await page.click("Turn it on", "button");
  }

  async function changePassword(page: Page, url: string, name: string): Promise<void> {
    await page.open(`${url}/user/${name}`);
    await page.click("Change the password …", "button");
    await page.type("New password", "later");
    await page.press("Enter");
  }

  it("can get one that works, if the console has added the user", () =>
    withMember(async (page, api, url) => {
      for (const name of ["root", "ann"]) {
        await page.open(url);
        await page.click("New user …", "button");
        await page.type("Name", name);
        await page.press("Enter");
        await page.untilText(`User ${name}`);
      }
      await changePassword(page, url, "ann");
      await page.untilText("The password is changed.");

      await turnOn(page, url);
      await page.untilText("root Log out");
      await api.call("/v3/auth/authenticate", { name: "ann", password: "later" });
    }));

  it("is refused one, and locks nobody out, if it was added with --no-password", () =>
    withMember(async (page, api, url) => {
      await api.call("/v3/auth/user/add", { name: "root", options: { no_password: true } });
      await changePassword(page, url, "root");
      await page.untilText("This user was added with --no-password and cannot get one");
      await page.press("Escape");

      await turnOn(page, url);
      await page.untilText("This user was added with --no-password and cannot get one");
      await api.put("still-open", "");
    }));
});
