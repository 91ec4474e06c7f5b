import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashSet;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;

/**
 * Clients that take turns at one lock and one leader latch. Each argument is the connect string of
 * one contender.
 *
 * <p>A contender prints "holds" after a grant and "frees" before it gives the grant up. All print
 * to one stream, so two holders in the output were two holders in fact. As Curator's manual
 * demands, a contender gives up its grants when its connection is suspended.
 *
 * <p>After the input "keep N", contender N keeps its next grants until the next input.
 */
public class Contenders {
    static final int SESSION_MS = 4000;
    static final int TURN_MS = 20;

    static volatile int keeper = -1;

    final int number;
    final CuratorFramework client;
    final Set<String> held = new HashSet<>();
    /** Counts the changes of the connection. A grant is valid only if none came since its request. */
    volatile int changes;
    volatile boolean isConnected;

    public static void main(String[] connectStrings) throws Exception {
        for (int number = 0; number < connectStrings.length; number++) {
            new Contenders(number, connectStrings[number]).start();
        }
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null; ) {
            keeper = Integer.parseInt(line.substring("keep ".length()));
            System.out.println("keeping " + keeper);
        }
        System.exit(0);
    }

    Contenders(int number, String connectString) {
        this.number = number;
        client = CuratorFrameworkFactory.builder()
            .connectString(connectString)
            .ensembleTracker(false)
            .sessionTimeoutMs(SESSION_MS)
            .connectionTimeoutMs(SESSION_MS)
            .retryPolicy(new RetryForever(50))
            .build();
    }

    void start() {
        client.getConnectionStateListenable().addListener((unused, state) -> changed(state));
        client.start();
        repeat(this::turnAtLock);
        repeat(this::turnAtLatch);
    }

    synchronized void changed(ConnectionState state) {
        Set.copyOf(held).forEach(this::free);
        isConnected = state.isConnected();
        changes++;
        System.out.println("is " + state + " " + number);
    }

    void repeat(Callable<Void> turn) {
        new Thread(() -> {
            while (true) {
                try {
                    Thread.sleep(TURN_MS);
                    if (isConnected) {
                        turn.call();
                    }
                } catch (Exception error) {
                    System.out.println("fails " + number + ": " + error);
                }
            }
        }).start();
    }

    Void turnAtLock() throws Exception {
        int since = changes;
        var lock = new InterProcessMutex(client, "/lock");
        lock.acquire();
        try {
            hold("lock", since, () -> true);
        } finally {
            lock.release();
        }
        return null;
    }

    Void turnAtLatch() throws Exception {
        int since = changes;
        try (var latch = new LeaderLatch(client, "/latch")) {
            latch.start();
            while (changes == since) {
                if (latch.await(TURN_MS, TimeUnit.MILLISECONDS)) {
                    hold("latch", since, latch::hasLeadership);
                    break;
                }
            }
        }
        return null;
    }

    void hold(String recipe, int since, BooleanSupplier isGranted) throws InterruptedException {
        synchronized (this) {
            if (changes != since || !isConnected) {
                return;
            }
            held.add(recipe);
            System.out.println("holds " + recipe + " " + number);
        }
        Thread.sleep(TURN_MS);
        if (keeper == number) {
            System.out.println("keeps " + recipe + " " + number);
        }
        while (keeper == number && changes == since && isGranted.getAsBoolean()) {
            Thread.sleep(TURN_MS);
        }
        free(recipe);
    }

    synchronized void free(String recipe) {
        if (held.remove(recipe)) {
            System.out.println("frees " + recipe + " " + number);
        }
    }
}
