import java.io.IOException;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import org.apache.solr.client.solrj.SolrQuery;
import org.apache.solr.client.solrj.SolrServerException;
import org.apache.solr.client.solrj.impl.CloudHttp2SolrClient;
import org.apache.solr.client.solrj.impl.Http2SolrClient;
import org.apache.solr.client.solrj.request.CollectionAdminRequest;
import org.apache.solr.common.SolrDocument;
import org.apache.solr.common.SolrException;
import org.apache.solr.common.SolrInputDocument;
import org.apache.solr.common.cloud.Replica;
import org.apache.solr.common.cloud.Slice;

/**
 * Makes a collection of two shards with two replicas each and adds documents, each until it is acknowledged, as long as its input is
 * open. Then all must be there, and in every replica of their shard.
 */
public final class Documents {
    private static final String NAME = "documents";

    private final CloudHttp2SolrClient solr;

    private Documents(String hosts) {
        solr = new CloudHttp2SolrClient.Builder(List.of(hosts.split(",")), Optional.of("/solr")).withDefaultCollection(NAME).build();
    }

    private void add(int number) throws InterruptedException {
        while (true) {
            try {
                solr.add(new SolrInputDocument("id", String.valueOf(number)));
                return;
            } catch (SolrServerException | IOException | SolrException failed) {
                System.out.println("again, after " + failed);
                Thread.sleep(100);
            }
        }
    }

    private boolean recovered() {
        return solr.getClusterState().getCollection(NAME).getReplicas().stream()
                .allMatch(replica -> replica.isActive(solr.getClusterState().getLiveNodes()));
    }

    private static Set<String> stored(Replica replica, int most) throws SolrServerException, IOException {
        Set<String> found = new HashSet<>();
        try (Http2SolrClient core = new Http2SolrClient.Builder(replica.getCoreUrl()).build()) {
            for (SolrDocument each : core.query(new SolrQuery("*:*").setRows(most).setParam("distrib", "false")).getResults()) {
                found.add((String) each.getFieldValue("id"));
            }
        }
        return found;
    }

    private void verify(int count) throws SolrServerException, IOException, InterruptedException {
        while (!recovered()) {
            Thread.sleep(100);
        }
        solr.commit();
        Set<String> all = new HashSet<>();
        for (Slice shard : solr.getClusterState().getCollection(NAME).getSlices()) {
            Set<String> leaders = stored(shard.getLeader(), count);
            for (Replica replica : shard.getReplicas()) {
                if (!stored(replica, count).equals(leaders)) {
                    throw new IllegalStateException(replica.getName() + " is not what its leader is");
                }
            }
            all.addAll(leaders);
        }
        if (all.size() != count) {
            throw new IllegalStateException(count + " documents were acknowledged, " + all.size() + " are there");
        }
    }

    public static void main(String[] args) throws Exception {
        // The threads of the client would go on.
        Thread.setDefaultUncaughtExceptionHandler((thread, failure) -> {
            failure.printStackTrace();
            System.exit(1);
        });
        Documents documents = new Documents(args[0]);
        CollectionAdminRequest.createCollection(NAME, NAME, 2, 2).process(documents.solr);
        Thread input = new Thread(Documents::readToTheEnd);
        input.start();
        int count = 0;
        for (; input.isAlive(); count++) {
            documents.add(count);
            System.out.println("added " + count);
        }
        documents.verify(count);
        System.out.println("all " + count + " are there");
        System.exit(0);
    }

    private static void readToTheEnd() {
        try {
            while (System.in.read() >= 0) {}
        } catch (IOException lost) {
            // Then it has ended, too.
        }
    }
}
