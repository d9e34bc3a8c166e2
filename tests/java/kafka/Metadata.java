import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.ScramCredentialInfo;
import org.apache.kafka.clients.admin.ScramMechanism;
import org.apache.kafka.clients.admin.UserScramCredentialUpsertion;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/**
 * Creates and checks Kafka's metadata, in one JVM instead of one for each call of Kafka's tools.
 *
 * <p>Arguments: the brokers, and the `retention.ms` of new topics. Each line of input is `create NAME` or `check NAME`, and gets the
 * response `response: ok` or `response: PROBLEM`. A name stands for a topic, its configuration, a SCRAM user, and that user's ACL.
 */
public class Metadata {
    static final int PARTITIONS = 2;
    static final short REPLICAS = 2;
    static final String RETENTION = "retention.ms";
    static final ScramCredentialInfo CREDENTIAL = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 5000);

    public static void main(String[] arguments) throws InterruptedException {
        try (var admin = Admin.create(Map.of("bootstrap.servers", arguments[0]))) {
            for (String line; (line = IO.readln()) != null; ) {
                var words = line.split(" ");
                String response;
                try {
                    response = switch (words[0]) {
                        case "create" -> create(admin, words[1], arguments[1]);
                        case "check" -> check(admin, words[1], arguments[1]);
                        default -> throw new IllegalArgumentException("unknown command: " + line);
                    };
                } catch (ExecutionException error) {
                    response = error.getCause().toString();
                }
                IO.println("response: " + response);
            }
        }
    }

    static AclBinding acl(String name) {
        return new AclBinding(
                new ResourcePattern(ResourceType.TOPIC, name, PatternType.LITERAL),
                new AccessControlEntry("User:" + name, "*", AclOperation.READ, AclPermissionType.ALLOW));
    }

    static String create(Admin admin, String name, String retention) throws ExecutionException, InterruptedException {
        admin.createTopics(List.of(new NewTopic(name, PARTITIONS, REPLICAS).configs(Map.of(RETENTION, retention)))).all().get();
        admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion(name, CREDENTIAL, "secret"))).all().get();
        admin.createAcls(List.of(acl(name))).all().get();
        return "ok";
    }

    static String check(Admin admin, String name, String retention) throws ExecutionException, InterruptedException {
        var partitions = admin.describeTopics(List.of(name)).allTopicNames().get().get(name).partitions();
        if (partitions.stream().filter(partition -> partition.isr().size() == REPLICAS).count() != PARTITIONS) {
            return "not all replicas are in sync: " + partitions;
        }
        var topic = new ConfigResource(ConfigResource.Type.TOPIC, name);
        var setting = admin.describeConfigs(List.of(topic)).all().get().get(topic).get(RETENTION).value();
        if (!setting.equals(retention)) {
            return RETENTION + " is " + setting;
        }
        var credentials = admin.describeUserScramCredentials(List.of(name)).description(name).get().credentialInfos();
        if (!credentials.equals(List.of(CREDENTIAL))) {
            return "the user's credentials are " + credentials;
        }
        return admin.describeAcls(acl(name).toFilter()).values().get().isEmpty() ? "the ACL is missing" : "ok";
    }
}
