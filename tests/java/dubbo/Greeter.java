import org.apache.dubbo.config.ApplicationConfig;
import org.apache.dubbo.config.MetadataReportConfig;
import org.apache.dubbo.config.ProtocolConfig;
import org.apache.dubbo.config.ReferenceConfig;
import org.apache.dubbo.config.RegistryConfig;
import org.apache.dubbo.config.ServiceConfig;
import org.apache.dubbo.config.bootstrap.DubboBootstrap;

/**
 * A provider of Dubbo, or a consumer that calls whichever provider the registry names, ten times a second.
 *
 * <pre>Greeter REGISTRY provide NAME PORT | consume</pre>
 */
public final class Greeter {
    public interface Greeting {
        String greet();
    }

    /** Says who it is. */
    public static final class Named implements Greeting {
        private final String name;

        Named(String name) {
            this.name = name;
        }

        @Override
        public String greet() {
            return name;
        }
    }

    public static void main(String[] args) throws InterruptedException {
        ApplicationConfig application = new ApplicationConfig(args[1]);
        application.setQosEnable(false);
        DubboBootstrap dubbo = DubboBootstrap.getInstance().application(application).registry(new RegistryConfig(args[0]));
        MetadataReportConfig metadata = new MetadataReportConfig();
        metadata.setAddress(args[0]);
        dubbo.metadataReport(metadata);
        if (args[1].equals("provide")) {
            ServiceConfig<Greeting> service = new ServiceConfig<>();
            service.setInterface(Greeting.class);
            service.setRef(new Named(args[2]));
            ProtocolConfig protocol = new ProtocolConfig("dubbo", Integer.parseInt(args[3]));
            protocol.setHost("127.0.0.1");
            dubbo.protocol(protocol).service(service).start();
            System.out.println("provides");
            Thread.currentThread().join();
        }
        ReferenceConfig<Greeting> reference = new ReferenceConfig<>();
        reference.setInterface(Greeting.class);
        reference.setCheck(false);
        reference.setRetries(0);
        dubbo.reference(reference).start();
        while (true) {
            try {
                System.out.println("greeted by " + reference.get().greet());
            } catch (RuntimeException failed) {
                System.out.println("greeted by nobody");
            }
            Thread.sleep(100);
        }
    }
}
