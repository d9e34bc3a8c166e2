import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.TreeMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Function;
import java.util.stream.IntStream;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.cache.ChildData;
import org.apache.curator.framework.recipes.cache.CuratorCache;
import org.apache.curator.framework.recipes.cache.TreeCache;
import org.apache.curator.framework.recipes.cache.TreeCacheEvent;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.KeeperException;

/**
 * Checks that Curator's caches never go back to an older state, and become equal to the tree. Arguments: HOSTS SEED.
 *
 * <p>At a line on standard input, it prints "writing", and writes until the next line. Then it compares the caches with
 * the tree, prints "equal", and waits for another round. A failed check exits with status 1.
 *
 * <p>There is one writer, and a znode's data is the number of its write. So the numbers order the states of the whole
 * tree, without relying on the servers' zxids.
 */
public final class CacheTest {
    private static final String ROOT = "/cached";
    private static final int CACHES_PER_KIND = 3;
    private static final int PARENTS = 4;
    private static final long TIMEOUT_NANOS = TimeUnit.SECONDS.toNanos(60);
    /** Only leaves change: CuratorCache misses the children of a parent that was recreated with the same cversion. */
    private static final List<String> PATHS =
            IntStream.range(0, 24).mapToObj(n -> ROOT + "/" + n % PARENTS + "/" + n).toList();

    private final String hosts;
    private final Random random;
    private final CuratorFramework writer;
    private final List<Cache> caches = new ArrayList<>();
    /** The last write of each znode that exists. */
    private final Map<String, Long> written = new TreeMap<>();
    /** For a write, the later one that changes or deletes its znode. It is recorded before that one is sent. */
    private final Map<Long, Long> replacedBy = new ConcurrentHashMap<>();
    private final AtomicLong events = new AtomicLong();
    private final AtomicLong reconnects = new AtomicLong();
    private long writes;

    public static void main(String[] arguments) throws Exception {
        // Curator's threads would keep the process alive.
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            System.exit(1);
        });
        new CacheTest(arguments[0], Long.parseLong(arguments[1])).run();
        System.exit(0);
    }

    private CacheTest(String hosts, long seed) throws Exception {
        this.hosts = hosts;
        random = new Random(seed);
        writer = connect();
        for (int n = 0; n < PARENTS; n++) {
            writer.create().idempotent().creatingParentsIfNeeded().forPath(ROOT + "/" + n);
        }
        for (int n = 0; n < CACHES_PER_KIND; n++) {
            caches.add(startTreeCache("TreeCache " + n));
            caches.add(startCuratorCache("CuratorCache " + n));
        }
    }

    private void run() throws Exception {
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        while (input.readLine() != null) {
            System.out.println("writing");
            while (!input.ready()) {
                // Writes in quick succession race with the reads that their watch events cause.
                String path = PATHS.get(random.nextInt(PATHS.size()));
                do {
                    write(path);
                } while (random.nextBoolean());
                Thread.sleep(random.nextInt(20));
            }
            input.readLine();
            awaitWrittenState("the tree", this::read);
            for (Cache cache : caches) {
                awaitWrittenState(cache.name, cache.contents);
            }
            System.out.println("equal");
        }
        for (Cache cache : caches) {
            check(cache.newest > 0, cache.name + " has reported no event");
        }
        check(reconnects.get() > 0, "no cache has reconnected");
        System.out.printf("passed: %,d writes, %,d events, %,d reconnects%n", writes, events.get(), reconnects.get());
    }

    /** Creates, changes or deletes the znode. Curator repeats the request after a connection loss. */
    private void write(String path) throws Exception {
        long number = ++writes;
        byte[] data = Long.toString(number).getBytes(StandardCharsets.UTF_8);
        Long previous = written.put(path, number);
        if (previous == null) {
            writer.create().idempotent().forPath(path, data);
            return;
        }
        replacedBy.put(previous, number);
        if (random.nextBoolean()) {
            writer.setData().forPath(path, data);
        } else {
            written.remove(path);
            writer.delete().idempotent().forPath(path);
        }
    }

    private ChildData read(String path) {
        try {
            return new ChildData(path, null, writer.getData().forPath(path));
        } catch (KeeperException.NoNodeException absent) {
            return null;
        } catch (Exception error) {
            throw new IllegalStateException(error);
        }
    }

    private void awaitWrittenState(String name, Function<String, ChildData> contents) throws InterruptedException {
        long start = System.nanoTime();
        while (true) {
            Map<String, Long> found = new TreeMap<>();
            PATHS.stream().map(contents).filter(node -> node != null).forEach(node -> found.put(node.getPath(), number(node)));
            if (found.equals(written)) {
                return;
            }
            check(System.nanoTime() - start < TIMEOUT_NANOS, name + " has " + found + " instead of " + written);
            Thread.sleep(20);
        }
    }

    private Cache startTreeCache(String name) throws Exception {
        TreeCache recipe = new TreeCache(connectCache(), ROOT);
        Cache cache = new Cache(name, recipe::getCurrentData);
        recipe.getListenable().addListener(
                (client, event) -> cache.onEvent(event.getData(), event.getType() == TreeCacheEvent.Type.NODE_REMOVED));
        recipe.start();
        return cache;
    }

    private Cache startCuratorCache(String name) throws Exception {
        CuratorCache recipe = CuratorCache.build(connectCache(), ROOT);
        Cache cache = new Cache(name, path -> recipe.get(path).orElse(null));
        recipe.listenable().addListener((type, before, after) -> cache.onEvent(after == null ? before : after, after == null));
        recipe.start();
        return cache;
    }

    private CuratorFramework connectCache() throws InterruptedException {
        CuratorFramework client = connect();
        client.getConnectionStateListenable().addListener((ignored, state) -> {
            if (state == ConnectionState.RECONNECTED) {
                reconnects.incrementAndGet();
            }
        });
        return client;
    }

    private CuratorFramework connect() throws InterruptedException {
        CuratorFramework client = CuratorFrameworkFactory.newClient(hosts, 40_000, 15_000, new RetryForever(20));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    private static long number(ChildData node) {
        return Long.parseLong(new String(node.getData(), StandardCharsets.UTF_8));
    }

    /** Exits instead of throwing, because Curator catches the exceptions of listeners. */
    private static void check(boolean condition, String failure) {
        if (!condition) {
            System.out.println("FAILED " + failure);
            System.exit(1);
        }
    }

    /** A cache of either kind, with a session of its own. */
    private final class Cache {
        final String name;
        /** Returns null for a znode that the cache does not have. */
        final Function<String, ChildData> contents;
        /** The events so far show that the session has seen the state after this write, or a later one. */
        volatile long newest;

        Cache(String name, Function<String, ChildData> contents) {
            this.name = name;
            this.contents = contents;
        }

        /** For a deletion, `node` has the last data that the cache had. */
        void onEvent(ChildData node, boolean isDeleted) {
            if (node == null || !PATHS.contains(node.getPath())) {
                return;
            }
            events.incrementAndGet();
            Long next = replacedBy.get(number(node));
            String value = "write " + number(node) + " of " + node.getPath();
            if (isDeleted) {
                check(next != null, name + " dropped " + value + ", which was not deleted");
            } else {
                check(next == null || next > newest,
                        name + " went back from write " + newest + " to " + value + ", which write " + next + " had replaced");
            }
            newest = Math.max(newest, isDeleted ? next : number(node));
        }
    }
}
