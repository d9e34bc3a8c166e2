import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.CreateMode;

/**
 * A Curator client with default settings that holds a lock and keeps writing. tests/deploy/lock_holder.py is the same for
 * kazoo, and describes the input and output.
 */
public final class LockHolder {
    private static final String LOCK = "/app/curator/lock";
    private static final String WRITES = "/app/curator/writes";
    private static final Set<String> ACKNOWLEDGED = ConcurrentHashMap.newKeySet();
    private static final Semaphore PROGRESS = new Semaphore(0);

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((_, error) -> fail(error));
        // Only the ensemble tracker can tell it the other servers.
        CuratorFramework client = CuratorFrameworkFactory.newClient("zk1:2181", new RetryForever(100));
        client.getConnectionStateListenable().addListener((_, state) -> {
            if (state == ConnectionState.LOST) {
                fail(new AssertionError("the session was lost"));
            }
        });
        client.start();
        InterProcessMutex lock = new InterProcessMutex(client, LOCK);
        lock.acquire();
        long session = client.getZookeeperClient().getZooKeeper().getSessionId();
        Thread.ofPlatform().daemon().start(() -> write(client));

        BufferedReader input = new BufferedReader(new InputStreamReader(System.in));
        while (input.readLine() != null) {
            check(client, session);
            System.out.println("holding " + ACKNOWLEDGED.size());
        }
        lock.release();
        System.exit(0);
    }

    private static void write(CuratorFramework client) {
        try {
            while (true) {
                String path = client.create().creatingParentsIfNeeded().withMode(CreateMode.PERSISTENT_SEQUENTIAL)
                        .forPath(WRITES + "/write-");
                ACKNOWLEDGED.add(path.substring(WRITES.length() + 1));
                PROGRESS.release();
                Thread.sleep(50);
            }
        } catch (Exception error) {
            fail(error);
        }
    }

    private static void check(CuratorFramework client, long session) throws Exception {
        PROGRESS.drainPermits();
        PROGRESS.acquire(2);
        Set<String> missing = new HashSet<>(ACKNOWLEDGED);
        client.getChildren().forPath(WRITES).forEach(missing::remove);
        require(missing.isEmpty(), "acknowledged writes are missing: " + missing);
        List<String> holders = client.getChildren().forPath(LOCK);
        require(client.checkExists().forPath(LOCK + "/" + holders.getFirst()).getEphemeralOwner() == session, "the lock was lost");
        String learned = client.getZookeeperClient().getCurrentConnectionString();
        require(learned.split(",").length == 3, "the ensemble tracker has not replaced the connection string: " + learned);
    }

    private static void require(boolean condition, String message) {
        if (!condition) {
            throw new AssertionError(message);
        }
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        Runtime.getRuntime().halt(1);
    }
}
