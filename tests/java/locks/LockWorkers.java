import java.io.FileOutputStream;
import java.io.IOException;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.api.CuratorWatcher;
import org.apache.curator.framework.recipes.leader.LeaderSelector;
import org.apache.zookeeper.WatchedEvent;

/** Curator's workers of the lock test. tests/systems/locks.py describes their arguments and events. */
public final class LockWorkers {
    private static FileOutputStream events;
    private static volatile boolean isFinishing;

    public static void main(String[] arguments) throws Exception {
        events = new FileOutputStream(arguments[0], true);
        List<Thread> threads = new ArrayList<>();
        for (String worker : List.of(arguments).subList(1, arguments.length)) {
            threads.add(new Thread(new Worker(worker.split(" "))));
        }
        System.out.println("ready");
        System.in.read();
        threads.forEach(Thread::start);
        System.in.readAllBytes();
        isFinishing = true;
        for (Thread thread : threads) {
            thread.join();
        }
        System.exit(0);
    }

    /** One term of a worker, for the caller that the guide shows. */
    static final class Job {
        private final Worker worker;
        private boolean isDone;

        Job(Worker worker) {
            this.worker = worker;
        }

        boolean isDone() {
            return isDone;
        }

        void step(long token) throws Exception {
            isDone = !worker.step(token);
        }
    }

    private static final class Worker implements Runnable {
        final String path;
        final String name;
        final List<String> options;
        final CuratorFramework client;
        volatile Long termEnd;
        volatile boolean isFinished;

        Worker(String[] fields) throws Exception {
            path = fields[0];
            name = fields[1];
            options = List.of(fields).subList(3, fields.length);
            CuratorFramework root = options.contains("grace") ? GuideSettings.withGrace(fields[2]) : GuideSettings.connect(fields[2]);
            client = options.contains("namespace") ? root.usingNamespace("app") : root;
            client.blockUntilConnected();
            if (options.contains("watcher")) {
                // It is called for Disconnected too, and its retries then block the event thread.
                new CuratorWatcher() {
                    @Override
                    public void process(WatchedEvent event) throws Exception {
                        client.getData().usingWatcher(this).forPath("/zookeeper");
                    }
                }.process(null);
            }
        }

        @Override
        public void run() {
            while (!isFinished) {
                termEnd = null;
                try {
                    holdOnce();
                } catch (Exception error) {
                    System.err.println(path + " " + name + ": " + error);
                }
            }
        }

        void holdOnce() throws Exception {
            if (options.contains("guide")) {
                GuideSettings.caller(client, path, new Job(this));
            } else if (options.contains("mutex")) {
                SafeLocks.withMutex(client, path, (znode, czxid) -> step(czxid));
            } else if (options.contains("latch")) {
                SafeLocks.withLatch(client, path, (znode, czxid) -> step(czxid));
            } else {
                try (LeaderSelector selector = SafeLocks.selector(client, path, (znode, czxid) -> step(czxid))) {
                    selector.start();
                    while (!isFinished) {
                        Thread.sleep(100);
                    }
                }
            }
        }

        boolean step(long token) throws Exception {
            ThreadLocalRandom random = ThreadLocalRandom.current();
            if (termEnd == null) {
                termEnd = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(random.nextLong(30_000));
            }
            report("enter", token);
            // Unlike a sleep, this ignores a selector's interrupt, as most work does.
            long millis = options.contains("slow") ? 2500 : random.nextLong(100, 500);
            new CompletableFuture<Void>().completeOnTimeout(null, millis, TimeUnit.MILLISECONDS).join();
            report("leave", token);
            isFinished = isFinishing;
            if (isFinished || !options.contains("endless") && System.nanoTime() - termEnd >= 0) {
                report("done", token);
                termEnd = null;
                return false;
            }
            return true;
        }

        void report(String event, long token) throws IOException {
            events.write((event + " " + path + " " + name + " " + token + "\n").getBytes());
        }
    }
}
