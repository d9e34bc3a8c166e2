package org.apache.curator.test;

import java.io.File;
import java.io.FileWriter;
import java.io.IOException;
import java.io.Writer;
import java.util.Properties;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import org.apache.zookeeper.test.ClientBase;
import ringkeeper.OwnServer;

/** Starts and stops Ringkeeper where Curator's TestingZooKeeperServer has a server within the process of the test. */
public final class OwnInstance implements ZooKeeperMainFace {
    /** Client ports of the running servers. */
    private static final Set<Integer> STARTED = ConcurrentHashMap.newKeySet();

    private File file;
    private int port;

    @Override
    public void start(QuorumPeerConfigBuilder server) {
        try {
            Properties settings = server.buildProperties();
            port = Integer.parseInt(settings.getProperty("clientPort"));
            if (port == 0) {
                port = InstanceSpec.getRandomPort();
                settings.setProperty("clientPort", String.valueOf(port));
            }
            settings.setProperty("reconfigEnabled", "true");
            settings.setProperty("4lw.commands.whitelist", "*");
            file = new File(settings.getProperty("dataDir"), "zoo.cfg");
            file.getParentFile().mkdirs();
            try (Writer text = new FileWriter(file)) {
                settings.store(text, null);
            }
            OwnServer.start(file.toString(), file);
            STARTED.add(port);
            Set<Integer> members = settings.stringPropertyNames().stream()
                    .filter(name -> name.startsWith("server."))
                    .map(name -> Integer.parseInt(settings.getProperty(name).replaceAll(".*:", "")))
                    .collect(Collectors.toSet());
            if (members.isEmpty()) {
                ClientBase.waitForServerUp("127.0.0.1:" + port, ClientBase.CONNECTION_TIMEOUT);
            } else if (STARTED.containsAll(members)) {
                OwnServer.waitForMembers(members.stream().map(String::valueOf).collect(Collectors.joining(",")));
            }
        } catch (Exception failure) {
            throw new FailedServerStartException(failure);
        }
    }

    @Override
    public int getClientPort() {
        return port;
    }

    @Override
    public void kill() {
        try {
            close();
        } catch (IOException failure) {
            throw new IllegalStateException(failure);
        }
    }

    @Override
    public void close() throws IOException {
        STARTED.remove(port);
        try {
            OwnServer.stop(file.toString());
        } catch (InterruptedException interrupted) {
            throw new IOException(interrupted);
        }
    }
}
