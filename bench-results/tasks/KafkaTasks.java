import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.Semaphore;
import java.util.stream.IntStream;
import kafka.server.KafkaConfig;
import kafka.server.KafkaServer;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;
import org.apache.kafka.common.utils.Time;
import org.apache.zookeeper.Op;
import org.apache.zookeeper.ZooKeeper;

/** The metadata operations of one Kafka broker, which is connected to a follower. */
public final class KafkaTasks extends Tasks {
    private static final int TOPICS = 10;
    private static final int PARTITIONS = 20;
    /** Each partition keeps a file open, and all brokers share the limit of one process. */
    private static final int PERMANENT_TOPICS = 50;
    private static final int ACLS = 100;

    private final Admin admin;
    /** Watches for the end of work that Kafka does in the background. */
    private final ZooKeeper zookeeper;
    private final Semaphore events = new Semaphore(0);

    private KafkaTasks(String name, List<String> servers, int port) throws Exception {
        String connect = servers.get(0) + "/kafka";
        Properties settings = new Properties();
        settings.put("zookeeper.connect", connect);
        settings.put("listeners", "PLAINTEXT://127.0.0.1:" + port);
        settings.put("log.dirs", name);
        settings.put("authorizer.class.name", "kafka.security.authorizer.AclAuthorizer");
        settings.put("super.users", "User:ANONYMOUS");
        settings.put("log.index.size.max.bytes", "4096");
        // Deferred and periodic work would run while another variant is measured.
        settings.put("log.cleaner.enable", "false");
        settings.put("auto.leader.rebalance.enable", "false");
        settings.put("log.initial.task.delay.ms", "0");
        settings.put("log.segment.delete.delay.ms", "100");
        for (String job : List.of("replica.high.watermark.checkpoint", "log.flush.offset.checkpoint", "log.flush.start.offset.checkpoint",
                "log.retention.check")) {
            settings.put(job + ".interval.ms", String.valueOf(Integer.MAX_VALUE));
        }
        new KafkaServer(new KafkaConfig(settings), Time.SYSTEM, scala.Option.apply(name), false).startup();
        // The default backoff of 100 ms would round up the time of a failover.
        admin = Admin.create(Map.of("bootstrap.servers", "127.0.0.1:" + port, "retry.backoff.ms", "2", "retry.backoff.max.ms", "2"));
        zookeeper = new ZooKeeper(connect, 30_000, event -> events.release());
        for (int batch = 0; batch < PERMANENT_TOPICS / TOPICS; batch++) {
            create(topics("permanent" + batch), PARTITIONS);
        }
        tasks.put("create 10 topics of 20 partitions", round -> create(topics("round" + round), PARTITIONS));
        tasks.put("delete 10 topics of 20 partitions", round -> delete(topics("round" + round)));
        tasks.put("controller failover with 1,000 partitions", this::failOver);
        tasks.put("add 100 ACLs", this::addAcls);
    }

    private static List<String> topics(String prefix) {
        return IntStream.range(0, TOPICS).mapToObj(n -> prefix + "-" + n).toList();
    }

    private double create(List<String> topics, int partitions) throws Exception {
        long start = System.nanoTime();
        admin.createTopics(topics.stream().map(topic -> new NewTopic(topic, partitions, (short) 1)).toList()).all().get();
        double millis = millisSince(start);
        for (var topic : admin.describeTopics(topics).allTopicNames().get().values()) {
            expect("partitions with a leader", partitions, topic.partitions().stream().filter(one -> one.leader() != null).count());
        }
        return millis;
    }

    private double delete(List<String> topics) throws Exception {
        long start = System.nanoTime();
        admin.deleteTopics(topics).all().get();
        // The controller removes a topic's marker last.
        for (String topic : topics) {
            awaitZnode("/admin/delete_topics/" + topic, false);
        }
        double millis = millisSince(start);
        expect("remaining topics", PERMANENT_TOPICS, zookeeper.getChildren("/brokers/topics", false).size());
        return millis;
    }

    /** From the loss of the controller's znode until the re-elected controller has created a topic. */
    private double failOver(int round) throws Exception {
        int elections = zookeeper.exists("/controller_epoch", false).getVersion();
        List<String> probe = List.of("probe" + round);
        long start = System.nanoTime();
        zookeeper.delete("/controller", -1);
        awaitZnode("/controller", true);
        double millis = millisSince(start);
        millis += create(probe, 1);
        expect("controller elections", elections + 1, zookeeper.exists("/controller_epoch", false).getVersion());
        delete(probe);
        return millis;
    }

    private double addAcls(int round) throws Exception {
        var entry = new AccessControlEntry("User:reader", "*", AclOperation.READ, AclPermissionType.ALLOW);
        List<AclBinding> bindings = new ArrayList<>();
        for (int n = 0; n < ACLS; n++) {
            bindings.add(new AclBinding(new ResourcePattern(ResourceType.TOPIC, "secured" + round + "-" + n, PatternType.LITERAL), entry));
        }
        int before = zookeeper.exists("/kafka-acl/Topic", false).getNumChildren();
        long start = System.nanoTime();
        admin.createAcls(bindings).all().get();
        double millis = millisSince(start);
        expect("topics with an ACL", before + ACLS, zookeeper.exists("/kafka-acl/Topic", false).getNumChildren());
        // Kafka keeps notifications for 15 minutes and lists them after each change, so every round would be slower than the last.
        // Those of this round stay: the broker may still be reading them.
        List<String> notifications = zookeeper.getChildren("/kafka-acl-changes", false);
        zookeeper.multi(notifications.stream().sorted().limit(notifications.size() - ACLS)
                .map(name -> Op.delete("/kafka-acl-changes/" + name, -1)).toList());
        return millis;
    }

    private void awaitZnode(String path, boolean exists) throws Exception {
        events.drainPermits();
        while ((zookeeper.exists(path, true) != null) != exists) {
            events.acquire();
        }
    }

    public static void main(String[] args) {
        serve(args, KafkaTasks::new);
    }
}
