package ringkeeper;

import javassist.CannotCompileException;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.CtMethod;
import javassist.expr.ExprEditor;
import javassist.expr.NewExpr;
import org.apache.zookeeper.server.quorum.Vote;
import org.apache.zookeeper.test.StringUtilTest;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.LauncherDiscoveryRequest;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/**
 * Runs test classes of ZooKeeper's own: one line for each test, "ok CLASS.METHOD" or "FAILED CLASS.METHOD: WHY". The property
 * "ringkeeper" names the server that they get; without it they have ZooKeeper's, in this process.
 *
 * <pre>OwnTests CLASS...</pre>
 */
public final class OwnTests {
    public static void main(String[] classes) throws Exception {
        if (System.getProperty("ringkeeper") != null) {
            serveFromOutside();
        }
        LauncherDiscoveryRequestBuilder request = LauncherDiscoveryRequestBuilder.request();
        for (String name : classes) {
            request.selectors(DiscoverySelectors.selectClass(name));
        }
        LauncherDiscoveryRequest tests = request.build();
        LauncherFactory.create().execute(tests, new Told());
        OwnServer.stopAll();
        // Tests leave threads behind.
        System.exit(0);
    }

    private static void serveFromOutside() throws Exception {
        CtClass base = ClassPool.getDefault().get("org.apache.zookeeper.test.ClientBase");
        base.getMethod("startServer", "(I)V")
                .setBody("ringkeeper.OwnServer.start(hostPort, tmpDir, maxCnxns, serverFactory != null && serverFactory.isSecure());");
        base.getMethod("stopServer", "()V").setBody("ringkeeper.OwnServer.stop(hostPort);");
        base.toClass(StringUtilTest.class);
        // A server that tests of ensembles start by its configuration.
        CtClass one = ClassPool.getDefault().get("org.apache.zookeeper.server.quorum.QuorumPeerTestBase$MainThread");
        one.getMethod("start", "()V").setBody("ringkeeper.OwnServer.start(confFile.toString(), confFile);");
        one.getMethod("shutdown", "()V").setBody("ringkeeper.OwnServer.stop(confFile.toString());");
        one.getMethod("isAlive", "()Z").setBody("return ringkeeper.OwnServer.isRunning(confFile.toString());");
        one.getMethod("getQuorumPeer", "()Lorg/apache/zookeeper/server/quorum/QuorumPeer;")
                .setBody("return ringkeeper.OwnMember.at(confFile);");
        one.getMethod("isQuorumPeerRunning", "()Z").setBody("return getQuorumPeer() != null;");
        one.toClass(Vote.class);
        // An ensemble whose members the test asks for addresses and roles.
        CtClass several = ClassPool.getDefault().get("org.apache.zookeeper.test.QuorumUtil");
        several.instrument(new ExprEditor() {
            @Override
            public void edit(NewExpr created) throws CannotCompileException {
                if (created.getClassName().endsWith(".QuorumPeer")) {
                    created.replace("$_ = ringkeeper.OwnMember.create($1, $2, $6);");
                }
            }
        });
        String member = "((org.apache.zookeeper.test.QuorumUtil.PeerStruct) peers.get(Integer.valueOf($1)))";
        several.getMethod("shutdown", "(I)V").setBody(member + ".peer.shutdown();");
        several.getMethod("getPeer", "(I)Lorg/apache/zookeeper/test/QuorumUtil$PeerStruct;")
                .insertBefore("ringkeeper.OwnMember.look(" + member + ".peer, new java.io.File(" + member + ".dataDir, \"zoo.cfg\"));");
        several.getMethod("startAll", "()V")
                .insertAfter("if (org.apache.zookeeper.server.quorum.QuorumPeerConfig.isReconfigEnabled()) "
                        + "ringkeeper.OwnServer.waitForMembers(hostPort);");
        several.toClass(StringUtilTest.class);
        // Sessions are no beans here.
        CtClass beans = ClassPool.getDefault().get("org.apache.zookeeper.test.JMXEnv");
        for (CtMethod method : beans.getDeclaredMethods()) {
            if (method.getName().startsWith("ensure")) {
                method.setBody(method.getReturnType() == CtClass.voidType ? ";" : "return java.util.Collections.emptySet();");
            }
        }
        beans.toClass(StringUtilTest.class);
    }

    private static final class Told implements TestExecutionListener {
        @Override
        public void executionFinished(TestIdentifier test, TestExecutionResult result) {
            String name =
                    test.getUniqueId()
                            .replaceAll(".*\\[(class|runner):org.apache.(?:zookeeper|curator).([^]]*)].*?\\[(test-template|method|test):([^(]*).*", "$2.$4");
            result.getThrowable()
                    .ifPresentOrElse(
                            why -> System.out.println("FAILED " + name + ": " + why.toString().replace('\n', ' ')),
                            () -> {
                                if (test.isTest()) {
                                    System.out.println("ok " + name);
                                }
                            });
        }
    }
}
