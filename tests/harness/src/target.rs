//! The two kinds of server that tests run against, and how to run Debian's ZooKeeper.

use std::path::Path;
use std::process::Command;
use std::sync::LazyLock;

/// Kind of server that a test talks to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    ZooKeeper,
    Ringkeeper,
}

impl Target {
    /// Returns the kind that `RINGKEEPER_TARGET` names; Ringkeeper if it is not set.
    pub fn from_env() -> Target {
        match std::env::var("RINGKEEPER_TARGET").as_deref() {
            Err(_) | Ok("ringkeeper") => Target::Ringkeeper,
            Ok("zookeeper") => Target::ZooKeeper,
            Ok(other) => panic!("RINGKEEPER_TARGET={other}: zookeeper or ringkeeper"),
        }
    }

    /// Returns true if this kind of server can be started here; otherwise reports the test as skipped, with the reason.
    pub fn is_available(self, test: &str) -> bool {
        static JAVA: LazyLock<bool> = LazyLock::new(|| Command::new("java").arg("-version").output().is_ok());
        let available = self == Target::Ringkeeper || *JAVA && Path::new("/usr/share/java/zookeeper.jar").exists();
        if !available {
            crate::skipped(test, "no ZooKeeper: install Debian's libzookeeper-java and default-jre-headless");
        }
        available
    }
}

/// Class path of Debian's ZooKeeper, server and client. Its archive names the other archives, except a log binding and
/// parts of the admin server and of Netty.
pub const ZOOKEEPER_CLASS_PATH: &str = "/usr/share/java/slf4j-simple.jar:/usr/share/java/zookeeper.jar\
    :/usr/share/java/servlet-api.jar:/usr/share/java/netty-codec.jar:/usr/share/java/netty-resolver.jar\
    :/usr/share/java/netty-transport-native-unix-common.jar";

/// Returns a Java command that starts quickly and takes little memory; tests need no peak speed.
pub fn java(class_path: &str) -> Command {
    let mut command = Command::new("java");
    command.args(["-Xms64m", "-Xmx768m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
    // Only Debian's own Java looks here, for the native part of Snappy.
    command.arg(format!("-Djava.library.path=/usr/lib/{}-linux-gnu/jni", std::env::consts::ARCH));
    command.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", class_path]);
    command
}
