/** Watches, as caches of configuration and service discovery use them. */
import { once } from "node:events";
import { Etcd3, type IKeyValue, type IWatchResponse, type Watcher } from "etcd3";

export async function run(hosts: string[], print: (...words: unknown[]) => void): Promise<void> {
  const client = new Etcd3({ hosts });
  const services = client.namespace("services/");
  await services.put("old").value("0");

  const told: string[] = [];
  const watcher: Watcher = await services.watch().prefix("").withPreviousKV().create();
  print(typeof watcher.id, Number(watcher.lastRevision()) > 0);
  watcher
    .on("put", (kv: IKeyValue, previous?: IKeyValue) => told.push(`put ${kv.key}=${kv.value} was ${previous?.value}`))
    .on("delete", (kv: IKeyValue, previous?: IKeyValue) =>
      told.push(`delete ${kv.key}=${kv.value} was ${previous?.value}`),
    );
  const batches: number[] = [];
  watcher.on("data", (response: IWatchResponse) => batches.push(response.events.length));
  await services.put("a").value("1");
  await services.put("a").value("2");
  await services.if("a", "Version", "==", 2).then(services.put("b").value("3"), services.put("c").value("4")).commit();
  await services.delete().key("old");
  const last = once(watcher, "delete");
  await services.delete().key("a");
  await last;
  while (told.length < 6) await once(watcher, "data");
  print(told, batches);
  const ended = once(watcher, "end");
  await watcher.cancel();
  await ended;

  const { header } = await services.put("d").value("5");
  await services.put("d").value("6");
  const history = await services.watch().key("d").only("put").startRevision(header.revision).create();
  const values: string[] = [];
  history.on("put", ({ value, version }) => values.push(`${value} v${version}`));
  await services.delete().key("d");
  await services.put("d").value("7");
  while (values.length < 3) await once(history, "put");
  print(values);
  await history.cancel();

  const { revision } = (await services.get("d").exec()).header;
  const later = await services
    .watch()
    .prefix("")
    .startRevision(`${Number(revision) + 3}`)
    .create();
  const news: string[] = [];
  later.on("put", ({ value }) => news.push(`${value}`));
  for (const value of [8, 9, 10, 11]) await services.put("d").value(value);
  while (news.length < 2) await once(later, "put");
  print(news);
  await later.cancel();
  // Leaves a stream open when the client is closed.
  await client.leaseClient.leaseKeepAlive();
  await services.delete().all();
  client.close();
}
