import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.curator.framework.recipes.leader.LeaderSelectorListenerAdapter;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.framework.state.ConnectionStateListener;
import org.apache.curator.utils.ZKPaths;
import org.apache.curator.utils.ZookeeperFactory;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.admin.ZooKeeperAdmin;
import org.apache.zookeeper.client.ZKClientConfig;
import org.apache.zookeeper.data.Stat;

/**
 * Curator's lock recipes, with the rule of docs/guides/configure-your-clients.md.
 *
 * <p>Each method acquires the lock at {@code path}, calls {@code step} until it returns false or the lock is no longer
 * safe, and releases the lock. It may call no step at all. A step must take less than a fifth of the session timeout.
 * Do not call these methods from a watcher or a listener. Give each client its own {@link Handles}.
 */
public final class SafeLocks {
    private static final long SYNC_INTERVAL_NANOS = TimeUnit.MILLISECONDS.toNanos(500);

    public interface Step {
        /** Gets the lock's znode and its czxid, a fencing token. Returns true if there is more to do. */
        boolean run(String znode, long czxid) throws Exception;
    }

    public static void withMutex(CuratorFramework client, String path, Step step) throws Exception {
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

    public static void withLatch(CuratorFramework client, String path, Step step) throws Exception {
        // A latch that reconnects before it leads can create two znodes, and later delete the one that has won. So it
        // leaves the election instead.
        CompletableFuture<Boolean> isElected = new CompletableFuture<>();
        ConnectionStateListener onReconnect = (ignored, state) -> {
            if (state == ConnectionState.RECONNECTED) {
                isElected.complete(false);
            }
        };
        Object working = new Object();
        client.getConnectionStateListenable().addListener(onReconnect);
        try (LeaderLatch latch = new LeaderLatch(client, path)) {
            latch.addListener(new LeaderLatchListener() {
                @Override
                public void isLeader() {
                    isElected.complete(true);
                }

                // The latch may delete its znode as soon as this returns, so wait for the current step.
                @Override
                public void notLeader() {
                    synchronized (working) {}
                }
            });
            latch.start();
            if (isElected.get()) {
                synchronized (working) {
                    work(client, latch.getLastPathIsLeader(), (znode, czxid) -> latch.hasLeadership() && step.run(znode, czxid));
                }
            }
        } finally {
            client.getConnectionStateListenable().removeListener(onReconnect);
        }
    }

    /** Returns a selector that has yet to be started. It interrupts the step when the connection is lost. */
    public static LeaderSelector selector(CuratorFramework client, String path, Step step) {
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

    private static void work(CuratorFramework client, String znode, Step step) throws Exception {
        // This handle has one session for life. Curator's own requests would be retried in the next one.
        ZooKeeper session = client.getZookeeperClient().getZooKeeper();
        Stat stat = session.exists(ZKPaths.makePath(client.getNamespace(), znode), false);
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
        } while (firstSync.await(limit, TimeUnit.NANOSECONDS)
                && System.nanoTime() - deadline.get() < 0
                && session.getState().isAlive()
                && step.run(znode, stat.getCzxid()));
    }

    /**
     * Hides the events of a handle that Curator has replaced. If a watcher has delayed them, Curator would apply them to
     * the new session: it would close it with no time to stop, or consider it disconnected for good.
     */
    public static final class Handles implements ZookeeperFactory {
        private final AtomicLong newest = new AtomicLong();

        @Override
        public ZooKeeper newZooKeeper(String hosts, int timeout, Watcher watcher, boolean readOnly) throws Exception {
            return newZooKeeper(hosts, timeout, watcher, readOnly, null);
        }

        @Override
        public ZooKeeper newZooKeeper(String hosts, int timeout, Watcher watcher, boolean readOnly, ZKClientConfig config)
                throws Exception {
            long number = newest.incrementAndGet();
            Watcher ifNewest = event -> {
                if (newest.get() == number) {
                    watcher.process(event);
                }
            };
            return new ZooKeeperAdmin(hosts, timeout, ifNewest, readOnly, config);
        }
    }
}
