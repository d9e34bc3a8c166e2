import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;

/**
 * One instance of an application, with the tasks that scripts/tasks times.
 *
 * <p>The instances of all variants share a JVM, so they run the same compiled code and are equally warm. The program prints the names of
 * its tasks, and then responds to each line "instance, round, task" with the time in milliseconds. Tabs separate the fields.
 */
abstract class Tasks {
    private static final ExecutorService THREADS = Executors.newCachedThreadPool();

    /** In the order in which a round runs them. */
    final Map<String, Task> tasks = new LinkedHashMap<>();

    interface Task {
        /** Returns the milliseconds of the timed part, which excludes verification and cleanup. */
        double run(int round) throws Exception;
    }

    interface Factory {
        /** The servers are ordered by role: followers first. */
        Tasks start(String name, List<String> servers, int port) throws Exception;
    }

    interface Work {
        void run(int thread) throws Exception;
    }

    static void inParallel(int threads, Work work) throws Exception {
        List<Callable<Void>> calls = new ArrayList<>();
        for (int n = 0; n < threads; n++) {
            int thread = n;
            calls.add(() -> {
                work.run(thread);
                return null;
            });
        }
        for (Future<Void> call : THREADS.invokeAll(calls)) {
            call.get();
        }
    }

    static double millisSince(long nanoTime) {
        return (System.nanoTime() - nanoTime) / 1e6;
    }

    static void expect(String what, long expected, long found) {
        if (found != expected) {
            throw new IllegalStateException(what + ": expected " + expected + ", found " + found);
        }
    }

    /** There are two arguments for each instance: a connection string, and a port that it may listen on. */
    static void serve(String[] args, Factory factory) {
        var responses = System.out;
        System.setOut(System.err);
        try {
            Tasks[] instances = new Tasks[args.length / 2];
            for (int n = 0; n < instances.length; n++) {
                instances[n] = factory.start("instance" + n, List.of(args[2 * n].split(",")), Integer.parseInt(args[2 * n + 1]));
            }
            responses.println(String.join("\t", instances[0].tasks.keySet()));
            var requests = new BufferedReader(new InputStreamReader(System.in));
            for (String line = requests.readLine(); line != null; line = requests.readLine()) {
                String[] fields = line.split("\t");
                responses.println(instances[Integer.parseInt(fields[0])].tasks.get(fields[2]).run(Integer.parseInt(fields[1])));
            }
        } catch (Throwable failure) {
            failure.printStackTrace();
            // The application's threads would keep the JVM alive.
            Runtime.getRuntime().halt(1);
        }
        Runtime.getRuntime().halt(0);
    }
}
