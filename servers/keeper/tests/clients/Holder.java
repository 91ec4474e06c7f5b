import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryForever;

/**
 * A client that holds the lock "/lock" and watches the subtree "/app", while its servers are
 * replaced. It answers each input with its session and the owners of the nodes of the lock.
 */
public class Holder {
    static final int SESSION_MS = 120_000;

    public static void main(String[] arguments) throws Exception {
        var client = CuratorFrameworkFactory.builder()
            .connectString(arguments[0])
            .sessionTimeoutMs(SESSION_MS)
            .connectionTimeoutMs(SESSION_MS)
            .retryPolicy(new RetryForever(50))
            .build();
        client.getConnectionStateListenable().addListener((unused, it) -> say("is " + it));
        client.start();
        new InterProcessMutex(client, "/lock").acquire();
        var cache = CuratorCache.build(client, "/app");
        cache.listenable().addListener((type, old, node) -> {
            if (node != null) {
                say("sees " + node.getPath() + "=" + new String(node.getData()));
            }
        });
        cache.start();
        say("holds the lock");

        var input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            // Another instance of the recipe is another contender.
            var contender = new InterProcessMutex(client, "/lock");
            boolean isFree = contender.acquire(50, TimeUnit.MILLISECONDS);
            var answer = "session " + client.getZookeeperClient().getZooKeeper().getSessionId();
            for (var child : client.getChildren().forPath("/lock")) {
                long owner = client.checkExists().forPath("/lock/" + child).getEphemeralOwner();
                answer += ", " + child + " of " + owner;
            }
            say(answer + (isFree ? ", free" : ", held"));
        }
        System.exit(0);
    }

    static void say(String line) {
        System.out.println(line);
    }
}
