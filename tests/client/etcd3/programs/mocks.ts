/** Uses etcd3's mock API, as an application's unit tests would. */
import { Etcd3 } from "etcd3";

export async function run(hosts: string[], print: (...words: unknown[]) => void): Promise<void> {
  const client = new Etcd3({ hosts });
  const asked: string[] = [];
  const kvs = [{ key: Buffer.from("a"), value: Buffer.from("mocked") }];
  const mock = client.mock({
    exec: async (service: string, method: string) => {
      asked.push(`${service}.${method}`);
      return { kvs, count: "1" } as never;
    },
  });
  print(await client.get("a").string(), await client.getAll().strings(), typeof mock.exec);
  await client.put("a").value("1");
  print(asked);
  client.unmock();
  print(await client.get("a").string());
  client.close();
}
