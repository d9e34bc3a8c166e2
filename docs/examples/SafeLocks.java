import java.util.concurrent.Callable;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.data.Stat;

/**
 * Curator's lock recipes, with the rule of docs/guides/configure-your-clients.md.
 *
 * <p>Each method acquires the lock at {@code path}, calls {@code step} until it returns false or the lock is no longer
 * safe, and releases the lock. It may call no step at all. A step must take less than a fifth of the session timeout.
 * Do not call these methods from a watcher or a listener.
 */
public final class SafeLocks {
    private static final long SYNC_INTERVAL_NANOS = TimeUnit.MILLISECONDS.toNanos(500);

    public static void withMutex(CuratorFramework client, String path, Callable<Boolean> step) throws Exception {
        var mutex = new InterProcessMutex(client, path) {
            String znode() {
                return getLockPath();
            }
        };
        mutex.acquire();
        try {
            work(client, mutex.znode(), step);
        } finally {
            mutex.release();
        }
    }

    public static void withLatch(CuratorFramework client, String path, Callable<Boolean> step) throws Exception {
        Object working = new Object();
        try (LeaderLatch latch = new LeaderLatch(client, path)) {
            latch.addListener(new LeaderLatchListener() {
                @Override
                public void isLeader() {}

                // The latch may delete its znode as soon as this returns, so wait for the current step.
                @Override
                public void notLeader() {
                    synchronized (working) {}
                }
            });
            latch.start();
            latch.await();
            synchronized (working) {
                work(client, latch.getLastPathIsLeader(), () -> latch.hasLeadership() && step.call());
            }
        }
    }

    /** Returns a selector that has yet to be started. It interrupts the step when the connection is lost. */
    public static LeaderSelector selector(CuratorFramework client, String path, Callable<Boolean> step) {
        return new LeaderSelector(client, path, new LeaderSelectorListenerAdapter() {
            @Override
            public void takeLeadership(CuratorFramework client) throws Exception {
                // A selector does not expose its znode, but the leader's is the first.
                var znodes = new InterProcessMutex(client, path).getParticipantNodes().iterator();
                if (znodes.hasNext()) {
                    work(client, znodes.next(), step);
                }
            }
        });
    }

    private static void work(CuratorFramework client, String znode, Callable<Boolean> step) throws Exception {
        // This handle has one session for life. Curator's own requests would be retried in the next one.
        ZooKeeper session = client.getZookeeperClient().getZooKeeper();
        Stat stat = session.exists(znode, false);
        if (stat == null || stat.getEphemeralOwner() != session.getSessionId()) {
            return;
        }
        long limit = TimeUnit.MILLISECONDS.toNanos(session.getSessionTimeout()) * 4 / 5;
        AtomicLong deadline = new AtomicLong();
        CountDownLatch firstSync = new CountDownLatch(1);
        long nextSync = System.nanoTime();
        do {
            long now = System.nanoTime();
            if (now - nextSync >= 0) {
                nextSync = now + SYNC_INTERVAL_NANOS;
                session.sync("/", (code, path, context) -> {
                    if (code == KeeperException.Code.OK.intValue()) {
                        deadline.set(now + limit);
                        firstSync.countDown();
                    }
                }, null);
            }
        } while (firstSync.await(limit, TimeUnit.NANOSECONDS) && System.nanoTime() - deadline.get() < 0 && step.call());
    }
}
