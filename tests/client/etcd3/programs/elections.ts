/** An election with two candidates and one observer. */
import { once } from "node:events";
import { type Campaign, type Election, type ElectionObserver, Etcd3, NotCampaigningError } from "etcd3";

export async function run(hosts: string[], print: (...words: unknown[]) => void): Promise<void> {
  const client = new Etcd3({ hosts });
  const election: Election = client.election("nightly", 20);
  print(election.name, await election.leader());
  const observer: ElectionObserver = await election.observe();
  print(observer.hasLeader, observer.leader());

  const change = async (): Promise<unknown> => (await once(observer, "change"))[0];
  let changed = change();
  const ann: Campaign = election.campaign("ann");
  await ann.wait();
  print(await changed, await election.leader(), await election.leader("buffer"), observer.hasLeader);
  print((await ann.getCampaignKey()).replace(/\d+/, "ID"), await client.get(await ann.getCampaignKey()).string());

  let isBobElected = false;
  const bob = election.campaign("bob");
  bob.on("elected", () => {
    isBobElected = true;
  });
  await bob.proclaim("robert");
  changed = change();
  await ann.proclaim("anna");
  print(await changed, isBobElected);

  const elected = once(bob, "elected");
  await ann.resign();
  await elected;
  print(isBobElected, await election.leader());
  await ann.proclaim("too late").catch((error: Error) => print(error instanceof NotCampaigningError));
  await observer.cancel();
  await bob.resign();
  print(await election.leader());
  client.close();
}
