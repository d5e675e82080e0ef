import assert from "node:assert/strict";
import { dirname } from "node:path/posix";
import { test } from "node:test";
import { Machine } from "../testing/crash-points.ts";
import { filesOf, LAYOUTS, whoseIn } from "../testing/directory-scenarios.ts";
import { adopt, quarantine } from "./staging.ts";
import { layoutProblem } from "./swap.ts";

const MEMBER = "/data/member";
const PATHS = LAYOUTS["one volume"]!;
const STAGED = filesOf("new", "/data/member.restored");
const ASIDE = "/data/aside/19700101T000000.000Z-before-restore/member";

test("a mount point that would have to move is named, and the member stays as it was", () => {
  for (const mountPoints of [[MEMBER, `${MEMBER}/db`], [`${MEMBER}/db`]]) {
    const machine = new Machine(Object.entries(filesOf("old", MEMBER)), mountPoints);
    const before = machine.image();
    assert.match(layoutProblem(PATHS, machine.files)!, /^\/data\/member\/db is a mount point/);
    assert.throws(() => quarantine(PATHS, "superseded", machine.files), /is a mount point/);
    assert.deepEqual(machine.image(), before);
  }
});

test("on one volume a swap copies nothing, and takes etcd's database along", () => {
  const machine = new Machine(Object.entries({ ...filesOf("etcd", MEMBER), ...STAGED }));
  adopt(PATHS, "restored", { ...machine.files, copyFile: () => assert.fail("a copy") });
  assert.deepEqual([whoseIn(machine.image(), MEMBER), whoseIn(machine.image(), ASIDE)], ["new", "etcd"]);
});

test("a WAL in --wal-dir is quarantined even if member/ is empty, so that it does not mix with the new one", () => {
  const machine = new Machine(Object.entries({ [MEMBER]: null, "/log/1.wal": "old", "/log/2.wal": "old", ...STAGED }));
  adopt({ dataDirectory: "/data", walDirectory: "/log" }, "restored", machine.files);
  assert.equal(whoseIn(machine.image(), MEMBER, "/log"), "new");
  assert.deepEqual(machine.readDirectory(`${ASIDE}/wal`), ["1.wal", "2.wal"]);
});

function denied(): never {
  throw Object.assign(new Error("EACCES: permission denied"), { code: "EACCES" });
}

test("another user's directory in member/ is renamed there, and does not stop the swap", () => {
  const machine = new Machine(
    Object.entries({ ...filesOf("old", MEMBER), [`${MEMBER}/copy/1.wal`]: "root", ...STAGED }),
  );
  const rename = machine.rename.bind(machine);
  machine.rename = (from, to) => (from.endsWith("/copy") && dirname(to) !== MEMBER ? denied() : rename(from, to));
  adopt(PATHS, "restored", machine.files);
  assert.deepEqual([whoseIn(machine.image(), MEMBER), whoseIn(machine.image(), ASIDE)], ["new", "old"]);
  quarantine(PATHS, "superseded", machine.files);
  assert.deepEqual(machine.readDirectory(MEMBER), ["aside.copy"]);
  assert.equal(machine.image().get(`${MEMBER}/aside.copy/1.wal`), "root");
});

test("a journal that this user may not read stays, so that the half-swapped member is not opened", () => {
  const journal = `${MEMBER}/swap`;
  const machine = new Machine(Object.entries({ [`${MEMBER}/wal/1.wal`]: "old", ...filesOf("new", `${journal}/new`) }));
  const [exists, readDirectory] = [machine.exists.bind(machine), machine.readDirectory.bind(machine)];
  machine.exists = (path) => !path.startsWith(`${journal}/`) && exists(path);
  machine.readDirectory = (path) => (path.startsWith(journal) ? denied() : readDirectory(path));
  assert.throws(() => adopt(PATHS, "following", machine.files), { code: "EACCES" });
  assert.ok(exists(journal));
});
