import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.CuratorCacheListener;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.CreateMode;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.ZooDefs;

/** Curator's locks and caches. Clients are spread evenly over the servers; a task with one client uses a follower. */
public final class CuratorTasks extends Tasks {
    private static final int CLIENTS = 30;
    private static final int THREADS = 16;
    private static final int CONTENDERS = 9;
    private static final int PARENTS = 40;
    private static final int ZNODES = 10_000;
    private static final byte[] VALUE = new byte[200];

    private final List<CuratorFramework> clients = new ArrayList<>();
    private final CuratorFramework first;
    private final List<CuratorCache> serviceCaches = new ArrayList<>();
    private final Semaphore serviceEvents = new Semaphore(0);

    private CuratorTasks(List<String> servers) throws Exception {
        for (int n = 0; n < CLIENTS; n++) {
            // Without the tracker, a client stays with the server that it is given.
            CuratorFramework client = CuratorFrameworkFactory.builder().connectString(servers.get(n % servers.size()))
                    .ensembleTracker(false).retryPolicy(new RetryNTimes(0, 0)).build();
            client.start();
            client.blockUntilConnected();
            clients.add(client);
        }
        first = clients.get(0);
        createZnodes();
        for (CuratorFramework client : clients) {
            client.getZookeeperClient().getZooKeeper().sync("/");
            CuratorCache cache = CuratorCache.build(client, "/service");
            cache.listenable().addListener((type, before, after) -> serviceEvents.release());
            cache.start();
            serviceCaches.add(cache);
        }
        serviceEvents.acquire(CLIENTS);
        tasks.put("lock and release, one thread", round -> uncontendedLocks(1, 50));
        tasks.put("lock and release, 16 threads on one session", round -> uncontendedLocks(THREADS, 20));
        tasks.put("handover of a lock among 9 clients", round -> handovers(10));
        tasks.put("30 caches see a new instance", round -> registrations(20));
        tasks.put("a cache loads 10,000 znodes", round -> loadCache());
    }

    private void createZnodes() throws Exception {
        first.create().forPath("/service");
        // The recipe would create containers, which the server deletes at a time of its choice.
        for (int n = 0; n < THREADS; n++) {
            first.create().creatingParentsIfNeeded().forPath("/locks/" + n);
        }
        first.create().forPath("/tree");
        for (int parent = 0; parent < PARENTS; parent++) {
            List<Op> creates = new ArrayList<>();
            for (int n = 0; n < ZNODES / PARENTS; n++) {
                String path = "/tree/" + parent + (n == 0 ? "" : "/" + n);
                creates.add(Op.create(path, VALUE, ZooDefs.Ids.OPEN_ACL_UNSAFE, CreateMode.PERSISTENT));
            }
            first.getZookeeperClient().getZooKeeper().multi(creates);
        }
    }

    private static void lockRepeatedly(CuratorFramework client, int number, int times, AtomicInteger holders) throws Exception {
        InterProcessMutex mutex = new InterProcessMutex(client, "/locks/" + number);
        for (int n = 0; n < times; n++) {
            mutex.acquire();
            expect("holders of the lock", 1, holders.incrementAndGet());
            holders.decrementAndGet();
            mutex.release();
        }
    }

    private void expectReleased(int locks) throws Exception {
        first.getZookeeperClient().getZooKeeper().sync("/");
        for (int n = 0; n < locks; n++) {
            expect("znodes of a released lock", 0, first.getChildren().forPath("/locks/" + n).size());
        }
    }

    private double uncontendedLocks(int threads, int times) throws Exception {
        long start = System.nanoTime();
        inParallel(threads, thread -> lockRepeatedly(first, thread, times, new AtomicInteger()));
        double millis = millisSince(start);
        expectReleased(threads);
        return millis / times;
    }

    private double handovers(int times) throws Exception {
        AtomicInteger holders = new AtomicInteger();
        long start = System.nanoTime();
        inParallel(CONTENDERS, thread -> lockRepeatedly(clients.get(thread), 0, times, holders));
        double millis = millisSince(start);
        expectReleased(1);
        return millis / (CONTENDERS * times);
    }

    private double registrations(int times) throws Exception {
        List<String> paths = new ArrayList<>();
        long start = System.nanoTime();
        for (int n = 0; n < times; n++) {
            paths.add(first.create().withMode(CreateMode.EPHEMERAL_SEQUENTIAL).forPath("/service/instance-", VALUE));
            serviceEvents.acquire(CLIENTS);
        }
        double millis = millisSince(start);
        for (CuratorCache cache : serviceCaches) {
            expect("cached instances", times, paths.stream().filter(path -> cache.get(path).isPresent()).count());
        }
        first.getZookeeperClient().getZooKeeper().multi(paths.stream().map(path -> Op.delete(path, -1)).toList());
        serviceEvents.acquire(CLIENTS * times);
        return millis / times;
    }

    private double loadCache() throws Exception {
        try (CuratorCache cache = CuratorCache.build(first, "/tree")) {
            Semaphore initialized = new Semaphore(0);
            cache.listenable().addListener(CuratorCacheListener.builder().forInitialized(initialized::release).build());
            long start = System.nanoTime();
            cache.start();
            initialized.acquire();
            double millis = millisSince(start);
            expect("cached znodes, with their root", ZNODES + 1, cache.size());
            return millis;
        }
    }

    public static void main(String[] args) {
        serve(args, (name, servers, port) -> new CuratorTasks(servers));
    }
}
