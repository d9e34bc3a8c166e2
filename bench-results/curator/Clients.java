import java.util.ArrayList;
import java.util.List;
import java.util.Scanner;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.leader.LeaderLatch;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.framework.state.SessionConnectionStateErrorPolicy;
import org.apache.curator.retry.ExponentialBackoffRetry;
import org.apache.curator.retry.RetryUntilElapsed;
import org.apache.zookeeper.KeeperException;

/**
 * Curator clients that each hold a LeaderLatch and write ten times per second. Arguments: HOSTS COUNT SETTINGS...
 *
 * <p>At each line on standard input, it waits until all clients write, and prints as JSON what each has seen since the
 * previous line. The line "connect" first replaces the clients by new ones; "lead" also waits until all lead.
 */
public final class Clients {
    private static final long TIMEOUT_NANOS = TimeUnit.MINUTES.toNanos(2);

    public static void main(String[] arguments) throws Exception {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        List<Client> clients = new ArrayList<>();
        for (Scanner input = new Scanner(System.in); input.hasNextLine(); ) {
            String command = input.nextLine();
            if (command.equals("connect")) {
                // Each close sleeps for 100 ms.
                List<Thread> closing = clients.stream().map(client -> new Thread(client::close)).toList();
                closing.forEach(Thread::start);
                for (Thread thread : closing) {
                    thread.join();
                }
                clients.clear();
                for (String settings : List.of(arguments).subList(2, arguments.length)) {
                    for (int n = 0; n < Integer.parseInt(arguments[1]); n++) {
                        clients.add(new Client(arguments[0], settings));
                    }
                }
            }
            long began = System.nanoTime();
            boolean mustLead = command.equals("lead");
            while (!clients.stream().allMatch(c -> c.writtenAt - began > 0 && (!mustLead || c.latch.hasLeadership()))) {
                if (System.nanoTime() - began > TIMEOUT_NANOS) {
                    throw new IllegalStateException("a client has not recovered");
                }
                Thread.sleep(20);
            }
            System.out.println(clients.stream().map(Client::takeReport).toList());
        }
        System.exit(0);
    }

    private static void fail(Throwable error) {
        error.printStackTrace();
        System.exit(1);
    }

    private static final class Client implements LeaderLatchListener {
        final String settings;
        final String path = "/client-" + UUID.randomUUID();
        final CuratorFramework curator;
        final LeaderLatch latch;
        final ScheduledExecutorService timer = Executors.newScheduledThreadPool(2);
        final AtomicLong longestWriteNanos = new AtomicLong();
        final AtomicLong connectionsLost = new AtomicLong();
        final AtomicLong leadershipsLost = new AtomicLong();
        final AtomicLong sessionsLost = new AtomicLong();
        volatile long writtenAt = System.nanoTime();

        Client(String hosts, String settings) throws Exception {
            this.settings = settings;
            boolean hasGracePeriod = settings.equals("grace-period");
            CuratorFrameworkFactory.Builder builder = CuratorFrameworkFactory.builder().connectString(hosts);
            if (hasGracePeriod) {
                // As in docs/guides/configure-your-clients.md#grace-period.
                builder.sessionTimeoutMs(15_000)
                        .retryPolicy(new RetryUntilElapsed(30_000, 50))
                        .connectionStateErrorPolicy(new SessionConnectionStateErrorPolicy())
                        .simulatedSessionExpirationPercent(20);
            } else {
                // Curator has no default retry policy. Its introduction uses this one.
                builder.retryPolicy(new ExponentialBackoffRetry(1000, 3));
            }
            curator = builder.build();
            curator.getConnectionStateListenable().addListener((client, state) -> {
                if (state == ConnectionState.SUSPENDED) {
                    connectionsLost.incrementAndGet();
                } else if (state == ConnectionState.LOST) {
                    sessionsLost.incrementAndGet();
                }
            });
            curator.start();
            curator.create().forPath(path);
            latch = new LeaderLatch(curator, path);
            latch.addListener(this);
            latch.start();
            repeat(100, this::write);
            if (hasGracePeriod) {
                // The traffic of a holder that follows the guide's rule.
                repeat(500, () -> curator.sync().forPath("/"));
            }
        }

        /** A write's time includes all its retries, also those after the retry policy is exhausted. */
        Void write() throws Exception {
            long began = System.nanoTime();
            while (true) {
                try {
                    curator.setData().forPath(path, new byte[100]);
                    longestWriteNanos.accumulateAndGet(System.nanoTime() - began, Math::max);
                    writtenAt = System.nanoTime();
                    return null;
                } catch (KeeperException.ConnectionLossException | KeeperException.SessionExpiredException error) {
                    Thread.sleep(10);
                }
            }
        }

        void repeat(int pauseMs, Callable<?> action) {
            Runnable task = () -> {
                try {
                    action.call();
                } catch (Exception error) {
                    if (!timer.isShutdown()) {
                        fail(error);
                    }
                }
            };
            int phase = ThreadLocalRandom.current().nextInt(pauseMs);
            timer.scheduleWithFixedDelay(task, phase, pauseMs, TimeUnit.MILLISECONDS);
        }

        String takeReport() {
            return "{\"settings\":\"" + settings + "\""
                    + ",\"wait_us\":" + longestWriteNanos.getAndSet(0) / 1000
                    + ",\"connections_lost\":" + connectionsLost.getAndSet(0)
                    + ",\"leaderships_lost\":" + leadershipsLost.getAndSet(0)
                    + ",\"sessions_lost\":" + sessionsLost.getAndSet(0) + "}";
        }

        void close() {
            timer.shutdownNow();
            curator.close();
        }

        @Override
        public void isLeader() {}

        @Override
        public void notLeader() {
            leadershipsLost.incrementAndGet();
        }
    }
}
