import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.state.SessionConnectionStateErrorPolicy;
import org.apache.curator.retry.RetryUntilElapsed;
import org.apache.zookeeper.AddWatchMode;

/**
 * Measures the time from a partitioned holder's loss of a LeaderLatch until its rival gains it. Arguments:
 * HOLDERS_HOSTS RIVAL_HOSTS.
 *
 * <p>It prints "ready", and expects a line on standard input when the partition begins. Then it prints a line
 * "margin GROUP MILLISECONDS" for each holder. A negative margin is an overlap. One process runs all clients, so that
 * they share a clock.
 */
public final class LockTest {
    private static final int HOLDERS_PER_GROUP = 32;
    private static final int SYNC_INTERVAL_MS = 500;
    private static final int EVENT_INTERVAL_MS = 200;
    private static final String EVENTS = "/events";
    private static final ScheduledExecutorService TIMER = Executors.newSingleThreadScheduledExecutor();

    /** Settings and behaviour of holders. A grace of 0 selects Curator's default error policy. */
    private record Group(String name, int sessionMs, int gracePercent, boolean syncs, boolean watches) {}

    private static final List<Group> GROUPS = List.of(
            new Group("recommended", 15_000, 20, true, true),
            new Group("idle", 15_000, 20, false, false),
            new Group("watching", 15_000, 20, false, true),
            new Group("default", 4_000, 0, false, false),
            new Group("policy-only", 9_000, 100, false, false));

    /** A latch, with the times at which it first gained and first lost the leadership. */
    private static final class Contender implements LeaderLatchListener {
        final CompletableFuture<Long> gained = new CompletableFuture<>();
        final CompletableFuture<Long> lost = new CompletableFuture<>();

        Contender(CuratorFramework client, String path) throws Exception {
            LeaderLatch latch = new LeaderLatch(client, path);
            latch.addListener(this);
            latch.start();
        }

        @Override
        public void isLeader() {
            gained.complete(System.nanoTime());
        }

        @Override
        public void notLeader() {
            lost.complete(System.nanoTime());
        }
    }

    private record Lock(Group group, int number, CuratorFramework client, Contender holder, Contender rival) {}

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        CuratorFramework rival = connect(arguments[1], 40_000, 0);
        rival.create().forPath(EVENTS);
        List<Lock> locks = new ArrayList<>();
        for (Group group : GROUPS) {
            for (int number = 0; number < HOLDERS_PER_GROUP; number++) {
                CuratorFramework client = connect(arguments[0], group.sessionMs, group.gracePercent);
                String path = "/" + group.name + number;
                Contender holder = new Contender(client, path);
                holder.gained.get();
                if (group.watches) {
                    client.getZookeeperClient().getZooKeeper().addWatch(EVENTS, event -> {}, AddWatchMode.PERSISTENT);
                }
                locks.add(new Lock(group, number, client, holder, new Contender(rival, path)));
            }
        }
        repeat(0, EVENT_INTERVAL_MS, () -> rival.setData().inBackground().forPath(EVENTS));
        stagger(locks);
        System.out.println("ready");

        System.in.read();
        if (locks.stream().anyMatch(lock -> lock.holder.lost.isDone() || lock.rival.gained.isDone())) {
            throw new AssertionError("a holder lost its lock before the partition");
        }
        for (Lock lock : locks) {
            long margin = lock.rival.gained.get(1, TimeUnit.MINUTES) - lock.holder.lost.get(1, TimeUnit.MINUTES);
            System.out.println("margin " + lock.group.name + " " + Math.floorDiv(margin, 1_000_000));
        }
        System.exit(0);
    }

    /** Spreads each group's messages evenly over their interval, so that any partition meets the worst phase. */
    private static void stagger(List<Lock> locks) throws InterruptedException {
        int longest = 0;
        for (Lock lock : locks) {
            int interval = lock.group.syncs ? SYNC_INTERVAL_MS : lock.group.sessionMs / 3;
            int phase = interval * lock.number / HOLDERS_PER_GROUP;
            Callable<?> sync = () -> lock.client.sync().forPath("/");
            if (lock.group.syncs) {
                repeat(phase, interval, sync);
            } else {
                // Any request restarts the client's ping timer.
                TIMER.schedule(failing(sync), phase, TimeUnit.MILLISECONDS);
            }
            longest = Math.max(longest, interval);
        }
        // After the second interval, an idle holder's last message is a ping.
        Thread.sleep(2L * longest);
    }

    private static CuratorFramework connect(String hosts, int sessionMs, int gracePercent) throws InterruptedException {
        CuratorFrameworkFactory.Builder builder = CuratorFrameworkFactory.builder()
                .connectString(hosts)
                // The servers' own addresses would lead around the partition.
                .ensembleTracker(false)
                .sessionTimeoutMs(sessionMs)
                .retryPolicy(new RetryUntilElapsed(30_000, 50));
        if (gracePercent > 0) {
            builder.connectionStateErrorPolicy(new SessionConnectionStateErrorPolicy())
                    .simulatedSessionExpirationPercent(gracePercent);
        }
        CuratorFramework client = builder.build();
        client.start();
        client.blockUntilConnected();
        return client;
    }

    private static void repeat(int delayMs, int intervalMs, Callable<?> action) {
        TIMER.scheduleAtFixedRate(failing(action), delayMs, intervalMs, TimeUnit.MILLISECONDS);
    }

    /** The timer would hide an exception. */
    private static Runnable failing(Callable<?> action) {
        return () -> {
            try {
                action.call();
            } catch (Exception error) {
                fail(error);
            }
        };
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        System.exit(1);
    }
}
