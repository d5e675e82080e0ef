/** Users, roles, members and maintenance calls. */
import {
  AlarmAction,
  AlarmType,
  Etcd3,
  EtcdAuthenticationFailedError,
  EtcdPermissionDeniedError,
  EtcdRoleExistsError,
  EtcdUserNotFoundError,
  Permission,
} from "etcd3";

export async function run(hosts: string[], print: (...words: unknown[]) => void): Promise<void> {
  const client = new Etcd3({ hosts });
  const role = await client.role("reader").create();
  await client
    .role("reader")
    .create()
    .catch((error: Error) => print(error instanceof EtcdRoleExistsError));
  await role.grant([
    { permission: "Read", range: client.range({ prefix: "public/" }) },
    { permission: "Readwrite", key: "own" },
  ]);
  print((await role.permissions()).map(({ permission, range }) => `${permission} ${range.start}-${range.end}`));
  await role.revoke({ permission: "Readwrite", key: "own" });
  print((await role.permissions()).length, Permission.Readwrite);
  const ann = await client.user("ann").create("secret");
  await ann.addRole(role);
  print(
    (await ann.roles()).map(({ name }) => name),
    (await client.getUsers()).map(({ name }) => name),
  );
  await client
    .user("bob")
    .delete()
    .catch((error: Error) => print(error instanceof EtcdUserNotFoundError));

  await client.user("root").create("root");
  await client.role("root").create();
  await client.role("root").addUser("root");
  await client.put("public/a").value("1");
  await client.auth.authEnable();
  const root = new Etcd3({ hosts, auth: { username: "root", password: "root" } });
  const reader = new Etcd3({ hosts, auth: { username: "ann", password: "secret" } });
  const stranger = new Etcd3({ hosts, auth: { username: "ann", password: "wrong" } });
  try {
    print(await reader.get("public/a").string());
    await reader
      .put("public/a")
      .value("2")
      .exec()
      .catch((error: Error) => print(error instanceof EtcdPermissionDeniedError));
    await reader
      .watch()
      .key("private")
      .create()
      .catch((error: Error) => print(error instanceof EtcdPermissionDeniedError));
    await stranger
      .get("public/a")
      .string()
      .catch((error: Error) => print(error instanceof EtcdAuthenticationFailedError));
  } finally {
    await root.auth.authDisable();
  }
  for (const user of await client.getUsers()) await user.delete();
  for (const each of await client.getRoles()) await each.delete();
  print((await client.getRoles()).length);

  const { members } = await client.cluster.memberList({});
  print(members.length, members[0]!.isLearner, members[0]!.clientURLs.length, typeof members[0]!.ID);
  const status = await client.maintenance.status();
  print(
    members.some(({ ID }) => ID === status.leader),
    Number(status.dbSize) > 0,
    status.isLearner,
    status.errors,
  );
  const alarm = AlarmType.Corrupt | AlarmType.Nospace;
  print((await client.maintenance.alarm({ action: AlarmAction.Get, alarm })).alarms);
  const { header } = await client.put("public/a").value("3");
  await client.kv.compact({ revision: header.revision });
  await client
    .get("public/a")
    .revision(1)
    .string()
    .catch((error: Error) => print(error.constructor.name));
  const snapshot = await client.maintenance.snapshot();
  const size = await new Promise<number>((resolve, reject) => {
    let received = 0;
    snapshot.on("data", ({ blob }) => {
      received += blob.length;
    });
    snapshot.on("end", () => resolve(received));
    snapshot.on("error", reject);
  });
  print(size > 10_000);
  await client.delete().all();
  for (const each of [client, root, reader, stranger]) each.close();
}
