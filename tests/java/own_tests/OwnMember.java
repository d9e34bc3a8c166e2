package ringkeeper;

import java.io.File;
import java.io.FileReader;
import java.io.IOException;
import java.io.Reader;
import java.io.StringReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Properties;
import java.util.stream.Collectors;
import org.apache.zookeeper.client.FourLetterWordMain;
import org.apache.zookeeper.server.quorum.Follower;
import org.apache.zookeeper.server.quorum.Leader;
import org.apache.zookeeper.server.quorum.Observer;
import org.apache.zookeeper.server.quorum.QuorumPeer;
import org.apache.zookeeper.server.quorum.QuorumPeer.QuorumServer;
import org.apache.zookeeper.server.quorum.QuorumPeer.ServerState;
import org.apache.zookeeper.server.quorum.QuorumPeerConfig;
import org.apache.zookeeper.server.quorum.flexible.QuorumHierarchical;
import org.apache.zookeeper.server.quorum.flexible.QuorumMaj;
import org.apache.zookeeper.server.quorum.flexible.QuorumVerifier;
import org.mockito.Mockito;

/** A server of an ensemble, where ZooKeeper's tests have a QuorumPeer within their own process. */
public final class OwnMember {
    private OwnMember() {}

    /** For QuorumUtil: also starts and stops the server. */
    public static QuorumPeer create(Map<Long, QuorumServer> founders, File directory, long id) throws Exception {
        File file = new File(directory, "zoo.cfg");
        // A server that starts again has the members that it knew before.
        QuorumVerifier members = file.exists() ? members(file) : new QuorumMaj(founders);
        QuorumPeer peer = peer(id);
        show(peer, members);
        Mockito.doAnswer(call -> {
            configure(file, members, id);
            OwnServer.start(file.toString(), file);
            return null;
        }).when(peer).start();
        Mockito.doAnswer(call -> {
            OwnServer.stop(file.toString());
            return null;
        }).when(peer).shutdown();
        return peer;
    }

    /** The running server with this configuration file; null if it is not one of an ensemble. */
    public static QuorumPeer at(File file) throws Exception {
        Path id = Path.of(settings(file).getProperty("dataDir"), "myid");
        QuorumPeer peer = peer(Long.parseLong(Files.readString(id).trim()));
        String mode = look(peer, file);
        return mode.isEmpty() || mode.equals("standalone") ? null : peer;
    }

    private static QuorumPeer peer(long id) throws Exception {
        QuorumPeer peer = Mockito.mock(QuorumPeer.class);
        boolean reconfigures = QuorumPeerConfig.isReconfigEnabled();
        Mockito.when(peer.getId()).thenReturn(id);
        Mockito.when(peer.isReconfigEnabled()).thenReturn(reconfigures);
        Mockito.when(peer.getNextDynamicConfigFilename()).thenReturn("zoo.cfg.dynamic.next");
        Mockito.when(peer.configFromString(Mockito.anyString())).thenCallRealMethod();
        return peer;
    }

    private static void configure(File file, QuorumVerifier members, long id) throws IOException {
        String lines = members.getAllMembers().values().stream()
                .map(member -> "server." + member.id + "=" + member + "\n")
                .collect(Collectors.joining());
        String settings = "dataDir=%s/data%nserver.id=%d%ntickTime=2000%ninitLimit=10%nsyncLimit=5%n"
                + "admin.enableServer=false%n4lw.commands.whitelist=*%n";
        Files.writeString(file.toPath(), String.format(settings, file.getParent(), id) + lines);
    }

    /** The members that a configuration file names, or the file that the server has written at their last change. */
    private static QuorumVerifier members(File file) throws Exception {
        Properties settings = settings(file);
        String other = settings.getProperty("dynamicConfigFile");
        if (other == null) {
            return members(settings);
        }
        // The file of a removed server has no entry for it. The server takes that from its data directory.
        Path data = Path.of(settings.getProperty("dataDir"));
        String id = settings.getProperty("server.id");
        String own = "server." + (id != null ? id : Files.readString(data.resolve("myid")).trim());
        Properties entries = settings(new File(other));
        if (!entries.containsKey(own)) {
            entries.setProperty(own, settings(data.resolve("addresses").toFile()).getProperty(own));
        }
        return members(entries);
    }

    private static QuorumVerifier members(Properties settings) throws Exception {
        settings.keySet().removeIf(key -> !key.toString().matches("(server|group|weight)\\.\\d+"));
        boolean hasGroups = settings.keySet().stream().anyMatch(key -> key.toString().startsWith("group"));
        return hasGroups ? new QuorumHierarchical(settings) : new QuorumMaj(settings);
    }

    private static Properties settings(File file) throws IOException {
        Properties settings = new Properties();
        try (Reader text = new FileReader(file)) {
            settings.load(text);
        }
        return settings;
    }

    private static void show(QuorumPeer peer, QuorumVerifier members) {
        QuorumServer own = members.getAllMembers().get(peer.getId());
        if (own != null) {
            Mockito.when(peer.getQuorumAddress()).thenReturn(own.addr);
            Mockito.when(peer.getElectionAddress()).thenReturn(own.electionAddr);
        }
        if (own != null && own.clientAddr != null) {
            Mockito.when(peer.getClientPort()).thenReturn(own.clientAddr.getPort());
        }
        Mockito.when(peer.getQuorumVerifier()).thenReturn(members);
    }

    /** Gives a member the addresses and the role that its server has now. Returns the role; empty if the server is stopped. */
    public static String look(QuorumPeer peer, File file) throws Exception {
        String mode = "";
        while (OwnServer.isRunning(file.toString()) && mode.isEmpty()) {
            String port = settings(file).getProperty("clientPort", "0");
            Mockito.when(peer.getClientPort()).thenReturn(Integer.parseInt(port));
            show(peer, members(file));
            mode = mode(peer.getClientPort());
            if (!mode.isEmpty() && !mode.equals("standalone")) {
                // The server writes its files a moment after the answer to a change.
                show(peer, members(queryConfiguration(peer.getClientPort())));
            }
        }
        peer.leader = mode.equals("leader") ? Mockito.mock(Leader.class) : null;
        peer.follower = mode.equals("follower") ? Mockito.mock(Follower.class) : null;
        peer.observer = mode.equals("observer") ? Mockito.mock(Observer.class) : null;
        ServerState state = peer.leader != null
                ? ServerState.LEADING
                : peer.follower != null ? ServerState.FOLLOWING : ServerState.OBSERVING;
        Mockito.when(peer.getPeerState()).thenReturn(state);
        return mode;
    }

    /** The settings that the server at this port shows, with the members. */
    private static Properties queryConfiguration(int port) throws Exception {
        Properties settings = new Properties();
        settings.load(new StringReader(FourLetterWordMain.send4LetterWord("127.0.0.1", port, "conf")));
        return settings;
    }

    /** Role of the server at this port; empty as long as it has none. */
    private static String mode(int port) throws Exception {
        try {
            String answer = FourLetterWordMain.send4LetterWord("127.0.0.1", port, "srvr");
            int start = answer.indexOf("Mode: ");
            if (start >= 0) {
                return answer.substring(start + 6).lines().findFirst().orElseThrow();
            }
        } catch (IOException notYet) {
            // It starts, or changes its port.
        }
        Thread.sleep(20);
        return "";
    }
}
