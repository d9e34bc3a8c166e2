package ringkeeper;

import java.io.File;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.TimeUnit;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import org.apache.zookeeper.client.FourLetterWordMain;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;
import org.apache.zookeeper.test.ClientBase;

/** Starts and stops Ringkeeper where ZooKeeper's tests start and stop a server within their own process. */
public final class OwnServer {
    private static final Map<String, Process> RUNNING = new HashMap<>();

    private OwnServer() {}

    /** For a test of one server; returns when that serves. */
    public static void start(String hostPort, File directory, int connections, boolean secure) throws IOException {
        // Some tests have a root behind it.
        String port = hostPort.replaceAll("^.*:|/.*$", "");
        Path config = directory.toPath().resolve("zoo.cfg");
        String name = secure ? "secureClientPort" : "clientPort";
        Files.writeString(
                config,
                String.format(
                        "dataDir=%s%n%s=%s%n%sAddress=127.0.0.1%ntickTime=3000%nmaxClientCnxns=%d%n",
                        directory.toPath().resolve("data"), name, port, name, Math.max(connections, 0)));
        start(hostPort, config.toFile());
        if (!ClientBase.waitForServerUp("127.0.0.1:" + port, ClientBase.CONNECTION_TIMEOUT, secure)) {
            throw new IllegalStateException("no server: " + Files.readString(output(config.toFile())));
        }
    }

    /** By a name for `stop`. */
    public static void start(String name, File config) throws IOException {
        ProcessBuilder server = new ProcessBuilder(System.getProperty("ringkeeper"), "serve", config.toString());
        server.environment().put("JVMFLAGS", properties());
        String kerberos = System.getProperty("java.security.krb5.conf");
        if (kerberos != null) {
            server.environment().put("KRB5_CONFIG", kerberos);
        }
        server.redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.appendTo(output(config).toFile()));
        RUNNING.put(name, server.start());
    }

    private static Path output(File config) {
        return config.toPath().resolveSibling("output");
    }

    /** What a test sets for the server in its process, but for providers that are classes of the test. */
    private static String properties() {
        String switches = " -Dzookeeper.reconfigEnabled=" + QuorumPeerConfig.isReconfigEnabled()
                + " -Dzookeeper.standaloneEnabled=" + QuorumPeerConfig.isStandaloneEnabled();
        return System.getProperties().stringPropertyNames().stream()
                .filter(name -> name.matches("(zookeeper|znode|readonlymode)\\..*|java\\.security\\.auth\\.login\\.config"))
                .filter(name -> !System.getProperty(name).startsWith("org.apache.zookeeper.test."))
                .map(name -> "-D" + name + "=" + System.getProperty(name))
                .collect(Collectors.joining(" ", "", switches));
    }

    public static boolean isRunning(String name) {
        return RUNNING.containsKey(name) && RUNNING.get(name).isAlive();
    }

    public static void stop(String name) throws InterruptedException {
        Process server = RUNNING.remove(name);
        if (server != null) {
            server.destroy();
            if (!server.waitFor(60, TimeUnit.SECONDS)) {
                throw new IllegalStateException("the server does not stop");
            }
        }
    }

    /** Waits until the running servers at these addresses have agreed on their members: changes fail before. */
    public static void waitForMembers(String hosts) throws Exception {
        for (String host : hosts.split(",")) {
            while (!hasMembers(Integer.parseInt(host.replaceAll(".*:", "")))) {
                Thread.sleep(20);
            }
        }
    }

    private static boolean hasMembers(int port) throws Exception {
        try {
            return Pattern.compile("(?m)^version=[1-9a-f]").matcher(FourLetterWordMain.send4LetterWord("127.0.0.1", port, "conf")).find();
        } catch (IOException notYet) {
            return false;
        }
    }

    static void stopAll() {
        RUNNING.values().forEach(Process::destroyForcibly);
    }
}
