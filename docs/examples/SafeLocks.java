import java.util.Iterator;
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
import org.apache.zookeeper.KeeperException.Code;
import org.apache.zookeeper.Watcher;
import org.apache.zookeeper.ZooKeeper;
import org.apache.zookeeper.admin.ZooKeeperAdmin;
import org.apache.zookeeper.client.ZKClientConfig;
import org.apache.zookeeper.data.Stat;

/**
 * Curator's lock recipes, with the rule of docs/guides/configure-your-clients.md.
 *
 * <p>{@link #lock} returns a {@link Lease}, for work of any shape. The other methods acquire the lock at {@code path},
 * call {@code step} until it returns false or the lease has ended, and release the lock. They may call no step at all,
 * and may throw if the connection is lost. A step must take less than a fifth of the session timeout.
 *
 * <p>Do not call these methods from a watcher or a listener. Give each client its own {@link Handles}.
 */
public final class SafeLocks {
    public interface Step {
        /** Gets the lock's znode and its czxid, a fencing token. Returns true if there is more to do. */
        boolean run(String znode, long czxid) throws Exception;
    }

    /** The right to work under a lock, which a background thread renews. Once it has ended, it stays ended. */
    public static final class Lease implements AutoCloseable {
        private static final long RENEWAL_INTERVAL_NANOS = TimeUnit.MILLISECONDS.toNanos(500);
        private static final long CHECK_INTERVAL_MILLIS = 20;

        /** It has one session for life. Curator's own requests would be retried in the next one. */
        private final ZooKeeper session;
        private final String znode;
        private final String fullPath;
        private final AutoCloseable release;
        private final CountDownLatch decided = new CountDownLatch(1);
        private final CompletableFuture<Void> lost = new CompletableFuture<>();
        private volatile long syncSentAt = System.nanoTime();
        private volatile long czxid;
        private volatile boolean hasEnded;

        /** Begins a lease on the znode of a lock that the client has just acquired, and waits for its first renewal. */
        public Lease(CuratorFramework client, String znode) throws Exception {
            this(client, znode, () -> {});
        }

        private Lease(CuratorFramework client, String znode, AutoCloseable release) throws Exception {
            this.session = client.getZookeeperClient().getZooKeeper();
            this.znode = znode;
            this.fullPath = ZKPaths.makePath(client.getNamespace(), znode);
            this.release = release;
            Thread thread = new Thread(this::keepRenewing, "lease " + znode);
            thread.setDaemon(true);
            thread.start();
            try {
                decided.await();
            } catch (InterruptedException error) {
                hasEnded = true;
                throw error;
            }
        }

        /** Returns true if the holder has at least a fifth of the session timeout left to stop, as far as it can know. */
        public boolean isValid() {
            // A reconnect can lower the timeout.
            long limit = TimeUnit.MILLISECONDS.toNanos(session.getSessionTimeout()) * 4 / 5;
            if (System.nanoTime() - syncSentAt >= limit || !session.getState().isAlive()) {
                hasEnded = true;
            }
            return !hasEnded;
        }

        /** Returns the znode's czxid, which is higher for each later holder. */
        public long fencingToken() {
            return czxid;
        }

        /** Completes on the lease's own thread when the lease has ended, also by {@link #close}. */
        public CompletableFuture<Void> lost() {
            return lost;
        }

        /** Ends the lease. One of {@link SafeLocks#lock} also releases its lock: close it on the thread that took it. */
        @Override
        public void close() throws Exception {
            hasEnded = true;
            release.close();
        }

        private void keepRenewing() {
            try {
                for (long due = System.nanoTime(); isValid(); Thread.sleep(CHECK_INTERVAL_MILLIS)) {
                    if (System.nanoTime() - due >= 0) {
                        due = System.nanoTime() + RENEWAL_INTERVAL_NANOS;
                        renew();
                    }
                }
            } catch (InterruptedException error) {
                Thread.currentThread().interrupt();
            } finally {
                hasEnded = true;
                decided.countDown();
                lost.complete(null);
            }
        }

        private void renew() {
            long sentAt = System.nanoTime();
            session.sync("/", (code, path, context) -> {
                if (code == Code.OK.intValue()) {
                    session.exists(fullPath, false, (result, ignored, unused, stat) -> onExists(sentAt, result, stat), null);
                }
            }, null);
        }

        private void onExists(long sentAt, int code, Stat stat) {
            if (code == Code.OK.intValue() && stat.getEphemeralOwner() == session.getSessionId()) {
                czxid = stat.getCzxid();
                syncSentAt = sentAt;
                decided.countDown();
            } else if (code == Code.OK.intValue() || code == Code.NONODE.intValue()) {
                hasEnded = true;
            }
        }
    }

    /** Acquires the mutex at {@code path}. The lease may have ended already. */
    public static Lease lock(CuratorFramework client, String path) throws Exception {
        class Mutex extends InterProcessMutex {
            Mutex() {
                super(client, path);
            }

            String znode() {
                return getLockPath();
            }
        }
        Mutex mutex = new Mutex();
        mutex.acquire();
        try {
            return new Lease(client, mutex.znode(), mutex::release);
        } catch (Exception error) {
            mutex.release();
            throw error;
        }
    }

    public static void withMutex(CuratorFramework client, String path, Step step) throws Exception {
        work(lock(client, path), step);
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
                    Lease lease = new Lease(client, latch.getLastPathIsLeader());
                    work(lease, (znode, czxid) -> latch.hasLeadership() && step.run(znode, czxid));
                }
            }
        } finally {
            client.getConnectionStateListenable().removeListener(onReconnect);
        }
    }

    /**
     * Returns a selector that has yet to be started, and joins the election again until it is closed. It interrupts the
     * step when the connection is lost.
     */
    public static LeaderSelector selector(CuratorFramework client, String path, Step step) {
        LeaderSelector selector = new LeaderSelector(client, path, new LeaderSelectorListenerAdapter() {
            @Override
            public void takeLeadership(CuratorFramework client) throws Exception {
                // A selector does not expose its znode, but the leader's is the first.
                Iterator<String> znodes = new InterProcessMutex(client, path).getParticipantNodes().iterator();
                if (znodes.hasNext()) {
                    work(new Lease(client, znodes.next()), step);
                }
            }
        });
        selector.autoRequeue();
        return selector;
    }

    private static void work(Lease acquired, Step step) throws Exception {
        try (Lease lease = acquired) {
            while (lease.isValid() && step.run(lease.znode, lease.fencingToken())) {}
        }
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
