import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.options.PutOption;
import io.etcd.jetcd.support.Observers;
import io.etcd.jetcd.lease.LeaseKeepAliveResponse;
import java.util.concurrent.TimeUnit;

/** jetcd's row of ../client-matrix.ts. */
void main(String[] args) throws Exception {
  var prefix = args[1];
  var client = Client.builder().endpoints(args[0].split(",")).build();
  var kv = client.getKVClient();
  var leases = client.getLeaseClient();
  IO.println("loaded");
  IO.readln();

  long lease = leases.grant(20).get().getID();
  kv.put(bytes(prefix + "/leader"), bytes("a"), PutOption.builder().withLeaseId(lease).build()).get();
  leases.keepAlive(lease, Observers.<LeaseKeepAliveResponse>builder()
      .onError(error -> IO.println("error keep-alive: " + error.getMessage()))
      .onCompleted(() -> IO.println("lost"))
      .build());
  client.getWatchClient().watch(
      bytes(prefix + "/config"),
      response -> IO.println("saw"),
      error -> IO.println("error watch: " + error.getMessage()));

  while (true) {
    try {
      kv.put(bytes(prefix + "/written"), bytes("")).get(3, TimeUnit.SECONDS);
      IO.println("wrote");
    } catch (Exception error) {
      IO.println("failed " + error);
    }
    Thread.sleep(300);
  }
}

ByteSequence bytes(String text) {
  return ByteSequence.from(text.getBytes());
}
