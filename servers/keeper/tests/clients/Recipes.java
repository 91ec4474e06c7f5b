import static java.util.concurrent.TimeUnit.MILLISECONDS;
import static java.util.concurrent.TimeUnit.SECONDS;

import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.atomic.DistributedAtomicLong;
import org.apache.curator.framework.recipes.barriers.DistributedDoubleBarrier;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.recipes.locks.InterProcessReadWriteLock;
import org.apache.curator.framework.recipes.locks.InterProcessSemaphoreV2;
import org.apache.curator.framework.recipes.nodes.PersistentNode;
import org.apache.curator.framework.recipes.queue.SimpleDistributedQueue;
import org.apache.curator.framework.recipes.shared.SharedCount;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.KeeperException;

/** Curator's recipes, with one client at each of the three servers in the arguments. */
public class Recipes {
    static final List<CuratorFramework> clients = new ArrayList<>();
    static CuratorFramework a;
    static CuratorFramework b;

    interface Step {
        void run(CuratorFramework client) throws Exception;
    }

    public static void main(String[] servers) {
        try {
            for (String server : servers) {
                clients.add(CuratorFrameworkFactory.newClient(server, new RetryForever(10)));
            }
            clients.forEach(CuratorFramework::start);
            a = clients.get(0);
            b = clients.get(1);
            mutex();
            readWriteLock();
            semaphore();
            doubleBarrier();
            counters();
            queue();
            leaderSelector();
            cache();
            persistentNode();
            transaction();
            containersAndTtlNodes();
            System.out.println("all recipes work");
        } catch (Throwable error) {
            error.printStackTrace();
        }
        System.exit(0);
    }

    static void mutex() throws Exception {
        a.create().forPath("/sum", new byte[] {0});
        onAll(client -> {
            var lock = new InterProcessMutex(client, "/mutex");
            for (int turn = 0; turn < 10; turn++) {
                lock.acquire();
                byte sum = client.getData().forPath("/sum")[0];
                client.setData().forPath("/sum", new byte[] {(byte) (sum + 1)});
                lock.release();
            }
        });
        until("no addition under the mutex is lost", () -> a.getData().forPath("/sum")[0] == 30);
    }

    static void readWriteLock() throws Exception {
        var first = new InterProcessReadWriteLock(a, "/rw").readLock();
        var second = new InterProcessReadWriteLock(b, "/rw").readLock();
        var writer = new InterProcessReadWriteLock(clients.get(2), "/rw").writeLock();
        first.acquire();
        second.acquire();
        first.release();
        check("a reader excludes a writer", !writer.acquire(100, MILLISECONDS));
        second.release();
        writer.acquire();
        check("a writer excludes a reader", !first.acquire(100, MILLISECONDS));
    }

    static void semaphore() throws Exception {
        var leases = new ArrayList<>(new InterProcessSemaphoreV2(a, "/semaphore", 2).acquire(2));
        var other = new InterProcessSemaphoreV2(b, "/semaphore", 2);
        check("there is no third lease", other.acquire(100, MILLISECONDS) == null);
        leases.get(0).close();
        other.acquire();
    }

    static void doubleBarrier() throws Exception {
        var arrived = new AtomicInteger();
        var entered = new AtomicInteger();
        onAll(client -> {
            var barrier = new DistributedDoubleBarrier(client, "/barrier", 3);
            arrived.incrementAndGet();
            barrier.enter();
            check("all have arrived before one enters", arrived.get() == 3);
            entered.incrementAndGet();
            barrier.leave();
            check("all have entered before one leaves", entered.get() == 3);
        });
    }

    static void counters() throws Exception {
        Set<Long> values = ConcurrentHashMap.newKeySet();
        onAll(client -> {
            var counter = new DistributedAtomicLong(client, "/counter", new RetryForever(1));
            for (int turn = 0; turn < 10; turn++) {
                values.add(counter.increment().postValue());
            }
        });
        check("each increment has its own value", values.size() == 30 && values.contains(30L));
        try (var here = new SharedCount(a, "/shared", 0); var there = new SharedCount(b, "/shared", 0)) {
            here.start();
            there.start();
            here.setCount(7);
            until("the shared count spreads", () -> there.getCount() == 7);
        }
    }

    static void queue() throws Exception {
        var producer = new SimpleDistributedQueue(a, "/queue");
        var consumer = new SimpleDistributedQueue(b, "/queue");
        for (byte item = 0; item < 12; item++) {
            producer.offer(new byte[] {item});
        }
        for (byte item = 0; item < 12; item++) {
            check("the queue keeps the order", consumer.take()[0] == item);
        }
    }

    static void leaderSelector() throws Exception {
        var leading = new AtomicInteger();
        var seen = new LinkedBlockingQueue<Integer>();
        for (var client : clients) {
            new LeaderSelector(client, "/selector", new LeaderSelectorListenerAdapter() {
                @Override
                public void takeLeadership(CuratorFramework leader) throws Exception {
                    seen.add(leading.incrementAndGet());
                    Thread.sleep(20);
                    leading.decrementAndGet();
                }
            }).start();
        }
        for (int turn = 0; turn < 3; turn++) {
            check("each client leads alone", seen.poll(30, SECONDS) == 1);
        }
    }

    /** The cache rests on a persistent recursive watch. */
    static void cache() throws Exception {
        var events = new LinkedBlockingQueue<String>();
        try (var cache = CuratorCache.build(b, "/cached")) {
            cache.listenable().addListener(CuratorCacheListener.builder()
                .forInitialized(() -> events.add("ready"))
                .forAll((type, before, after) -> events.add(type.name()))
                .build());
            cache.start();
            check("the cache starts", "ready".equals(events.poll(30, SECONDS)));
            a.create().creatingParentsIfNeeded().forPath("/cached/x/y", new byte[] {1});
            until("the cache has a new node", () -> cache.get("/cached/x/y").isPresent());
            a.setData().forPath("/cached/x/y", new byte[] {2});
            until("the cache has new data", () -> cache.get("/cached/x/y").get().getData()[0] == 2);
            a.delete().deletingChildrenIfNeeded().forPath("/cached");
            until("the cache is empty", () -> cache.size() == 0);
        }
    }

    static void persistentNode() throws Exception {
        try (var node = new PersistentNode(a, CreateMode.EPHEMERAL, false, "/member", new byte[0])) {
            node.start();
            until("the node is created", () -> b.checkExists().forPath("/member") != null);
            b.delete().forPath("/member");
            until("the node is created again", () -> b.checkExists().forPath("/member") != null);
        }
    }

    static void transaction() throws Exception {
        var create = a.transactionOp().create().forPath("/atomic");
        try {
            a.transaction().forOperations(create, a.transactionOp().check().withVersion(9).forPath("/atomic"));
            check("a wrong version fails the transaction", false);
        } catch (KeeperException.BadVersionException expected) {
            check("a failed transaction has no effect", a.checkExists().forPath("/atomic") == null);
        }
        a.transaction().forOperations(create, a.transactionOp().setData().forPath("/atomic"));
        check("both parts have taken effect", a.checkExists().forPath("/atomic").getVersion() == 1);
    }

    static void containersAndTtlNodes() throws Exception {
        a.create().creatingParentContainersIfNeeded()
            .withMode(CreateMode.PERSISTENT).forPath("/container/child");
        a.create().withTtl(100).withMode(CreateMode.PERSISTENT_WITH_TTL).forPath("/brief");
        a.delete().forPath("/container/child");
        until("the empty container is deleted", () -> a.checkExists().forPath("/container") == null);
        until("the TTL node is deleted", () -> a.checkExists().forPath("/brief") == null);
    }

    static void onAll(Step step) throws Exception {
        var tasks = new ArrayList<Callable<Void>>();
        for (var client : clients) {
            tasks.add(() -> {
                step.run(client);
                return null;
            });
        }
        for (var result : Executors.newCachedThreadPool().invokeAll(tasks)) {
            result.get();
        }
    }

    static void until(String what, Callable<Boolean> condition) throws Exception {
        for (int attempt = 0; !condition.call(); attempt++) {
            check(what, attempt < 3000);
            Thread.sleep(10);
        }
        System.out.println(what);
    }

    static void check(String what, boolean holds) {
        if (!holds) {
            throw new AssertionError(what);
        }
    }
}
