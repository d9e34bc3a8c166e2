package ringkeeper;

import javassist.ClassPool;
import javassist.CtClass;
import org.apache.curator.test.Timing;

/** Runs test classes of Curator's own, as OwnTests does ZooKeeper's. */
public final class CuratorTests {
    private CuratorTests() {}

    public static void main(String[] classes) throws Exception {
        // Curator sorts servers by their ports. With ports in the order of the servers, its tests see no change where there is none.
        CtClass instance = ClassPool.getDefault().get("org.apache.curator.test.InstanceSpec");
        instance.getMethod("getRandomPort", "()I").setBody("return org.apache.zookeeper.PortAssignment.unique();");
        instance.toClass(Timing.class);
        if (System.getProperty("ringkeeper") != null) {
            CtClass server = ClassPool.getDefault().get("org.apache.curator.test.TestingZooKeeperServer");
            server.getDeclaredMethod("createServerMain").setBody("return new org.apache.curator.test.OwnInstance();");
            server.toClass(Timing.class);
        }
        OwnTests.main(classes);
    }
}
