import java.net.InetSocketAddress;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.EnumSet;
import java.util.List;
import java.util.Properties;
import javax.servlet.DispatcherType;
import org.apache.solr.client.solrj.SolrClient;
import org.apache.solr.client.solrj.SolrQuery;
import org.apache.solr.client.solrj.impl.Http2SolrClient;
import org.apache.solr.client.solrj.request.CollectionAdminRequest;
import org.apache.solr.common.util.NamedList;
import org.apache.solr.servlet.CoreContainerProvider;
import org.apache.solr.servlet.SolrDispatchFilter;
import org.eclipse.jetty.server.Server;
import org.eclipse.jetty.servlet.ServletContextHandler;

/** One SolrCloud node, which is connected to a follower. The working directory has its solr.xml, and the configuration set "documents". */
public final class SolrTasks extends Tasks {
    private static final int SHARDS = 4;

    private final SolrClient solr;

    private SolrTasks(String name, List<String> servers, int port) throws Exception {
        Path home = Files.createDirectory(Path.of(name).toAbsolutePath());
        Files.copy(Path.of("solr.xml"), home.resolve("solr.xml"));
        Properties properties = new Properties();
        properties.put("zkHost", servers.get(0) + "/solr");
        properties.put("hostPort", String.valueOf(port));
        Server jetty = new Server(new InetSocketAddress("127.0.0.1", port));
        ServletContextHandler context = new ServletContextHandler(jetty, "/solr");
        // System properties would apply to all nodes of this JVM.
        context.setAttribute(SolrDispatchFilter.SOLRHOME_ATTRIBUTE, home.toString());
        context.setAttribute(SolrDispatchFilter.PROPERTIES_ATTRIBUTE, properties);
        context.addEventListener(new CoreContainerProvider());
        context.addFilter(SolrDispatchFilter.class, "/*", EnumSet.of(DispatcherType.REQUEST));
        jetty.start();
        solr = new Http2SolrClient.Builder("http://127.0.0.1:" + port + "/solr").build();
        tasks.put("create a collection of 4 shards", round -> createCollection("round" + round));
    }

    private double createCollection(String name) throws Exception {
        long start = System.nanoTime();
        CollectionAdminRequest.createCollection(name, "documents", SHARDS, 1).process(solr);
        double millis = millisSince(start);
        var response = solr.query(name, new SolrQuery("*:*").setParam("shards.info", true)).getResponse();
        expect("shards that respond to a query", SHARDS, ((NamedList<?>) response.get("shards.info")).size());
        CollectionAdminRequest.deleteCollection(name).process(solr);
        return millis;
    }

    public static void main(String[] args) {
        serve(args, SolrTasks::new);
    }
}
