//! Tests of the places where settings are given (file, environment, flags, scripts beside the file, variables of images) and of
//! their precedence.

use super::*;

#[test]
fn config_file_overrides_jvm_flags() {
    let flags = "-Xmx2g -Dzookeeper.snapCount=7 -Djute.maxbuffer=8192 '-Dzookeeper.4lw.commands.whitelist=ruok, stat' \
                 -Djava.security.auth.login.config=/x -Dcom.sun.management.jmxremote";
    let (config, warnings) = of("dataDir=/d\nzookeeper.snapCount=9\n", &[("SERVER_JVMFLAGS", flags)]);
    assert_eq!(warnings, Vec::<String>::new());
    assert_eq!(
        config.access.sasl_failure.as_ref().unwrap().to_string(),
        "environment SERVER_JVMFLAGS, -Djava.security.auth.login.config: java.security.auth.login.config=/x cannot be \
         read: No such file or directory (os error 2); correct the path, or make the file readable"
    );
    assert_eq!((config.snapshots.every_transactions, config.clients.max_frame), (9, 8192));
    assert_eq!(
        config.settings.given(&keys::MAX_BUFFER).unwrap().source.to_string(),
        "environment SERVER_JVMFLAGS, -Djute.maxbuffer"
    );
    assert_eq!(config.settings.text(&keys::WORDS_WHITELIST), Some("ruok, stat"));
}

#[test]
fn the_later_of_two_flags_for_java_wins_as_in_zookeepers_scripts() {
    let env = [("JVMFLAGS", "-Dzookeeper.snapCount=5"), ("SERVER_JVMFLAGS", "-Dzookeeper.snapCount=6")];
    let (config, warnings) = of("dataDir=/d", &env);
    assert_eq!((config.snapshots.every_transactions, warnings.len()), (5, 1));
    assert!(warnings[0].contains("is set twice"), "{warnings:?}");
    let (_, warnings) = of("dataDir=/d", &[("JVMFLAGS", "-Dzookeeper.snapcount=5 \"unbalanced")]);
    assert!(warnings[0].ends_with("did you mean snapCount?"), "{warnings:?}");
}

#[test]
fn members_are_read_from_the_environment() {
    let env = [
        ("RINGKEEPER_SERVER_1", "a:1:2"),
        ("RINGKEEPER_SERVER_2", "b:1:2"),
        ("RINGKEEPER_SERVER_ID", "2"),
        ("RINGKEEPER_DATA_DIR", "/nowhere/of/ringkeeper"),
    ];
    let (config, warnings) = of("", &env);
    assert_eq!(config.ensemble.unwrap().me().peer_text(), "b:1");
    assert!(warnings.iter().all(|warning| warning.contains("2 voters")), "{warnings:?}");
}

#[test]
fn members_are_read_from_the_dynamic_config_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("zoo.cfg.dynamic");
    let data = format!("dataDir=/nowhere/of/ringkeeper\nserver.id=3\ndynamicConfigFile={}", path.display());
    let with = |text: &str, more: &str| {
        std::fs::write(&path, text).unwrap();
        load(&format!("{data}\n{more}"), &[])
    };
    let lines = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2;2199\nversion=100000000\n";
    let (config, problems) = with(lines, "").unwrap();
    assert_eq!((config.ensemble.unwrap().members.len(), config.clients.address.port), (3, 2199));
    assert_eq!(problems, Problems::default());

    let errors = |text: &str, more: &str| -> Vec<String> {
        let problems = with(text, more).unwrap_err();
        problems.errors.iter().map(|problem| problem.to_string().replace(dir.path().to_str().unwrap(), "DIR")).collect()
    };
    assert_eq!(
        errors(&format!("{lines}tickTime=5"), ""),
        ["DIR/zoo.cfg.dynamic:5: tickTime is not allowed in dynamicConfigFile; move it to the configuration file"]
    );
    assert_eq!(errors(lines, "server.1=x:1:2")[0], {
        "DIR/zoo.cfg.dynamic:1: server.1 is also in the main configuration file; keep the server.N entries in only one \
         of the two files"
    });
    assert!(
        errors("server.1=a", "").iter().any(|said| said.starts_with("DIR/zoo.cfg.dynamic:1: server.1=a has no port"))
    );
    let empty = with("", "").unwrap().1.warnings;
    assert!(empty[0].to_string().contains("has no server.N entries, so this server runs standalone"), "{empty:?}");
    std::fs::remove_file(&path).unwrap();
    let problems = load(&data, &[]).unwrap_err();
    assert!(problems.errors[0].to_string().contains("cannot be read: No such file"), "{problems}");
}

#[test]
fn two_entries_with_the_same_server_id_are_rejected() {
    let reason =
        "zoo.cfg:3: server.1=b:1:2 has the same server ID as another entry (zoo.cfg:2); give each server a unique ID";
    assert!(refused("dataDir=/d\nserver.1=a:1:2\nserver.1=b:1:2").iter().any(|said| said == reason));
    assert!(valid("dataDir=/d\nserver.1=a:1:2\nserver.1=a:1:2").1[0].contains("set twice"));
}

#[test]
fn only_a_comment_may_have_bytes_that_are_not_text() {
    let read =
        |bytes: &[u8]| Config::load(&Inputs { file: Some(("zoo.cfg".into(), bytes.to_vec())), ..Inputs::default() }, 1);
    let rejected: [&[u8]; 4] = [
        b"dataDir=/d\n# zeroed \0\0",
        b"#\nd\0a\0t\0a\0",
        b"#\ndataDir=/d\xe4t\n",
        b"#\nssl.keyStore.password=a\\\n gr\xfcn",
    ];
    for bytes in rejected {
        assert_eq!(
            told(&read(bytes).unwrap_err().errors),
            [
                "zoo.cfg:2: the line is not UTF-8 text; save the file as UTF-8, without NUL or U+FFFD, or write \\u00e4 for ä"
            ]
        );
    }
    let (config, _) = read(b"# Pr\xfcfstand\ndataDir=/d\xc3\xa4t\n").unwrap();
    assert_eq!(config.data.dir, PathBuf::from("/dät"), "a comment changes no value");
    let (_, problems) = read(b"\xef\xbb\xbf# Pr\xfcfstand\r\ndataDir=/d\r\n").unwrap();
    assert_eq!(problems, Problems::default(), "a comment may be in any encoding");
    let (config, _) = read(b"\xff\xfed\0a\0t\0a\0D\0i\0r\0=\0/\0d\0\r\0\n\0").unwrap();
    assert_eq!(config.data.dir, PathBuf::from("/d"));
}

#[test]
fn scripts_and_myid_must_be_text_outside_of_comments() {
    let errors = |name: &str, bytes: &[u8]| -> String {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join(name), bytes).unwrap();
        let text = format!("dataDir={}\nserver.id=1\nserver.1=a:1:2\nserver.2=b:1:2", dir.path().display());
        let file = Some((dir.path().join("zoo.cfg"), text.into_bytes()));
        let problems = Config::load(&Inputs { file, ..Inputs::default() }, 1).err().unwrap_or_default();
        told(&problems.errors).concat().replace(&format!("{}/", dir.path().display()), "")
    };
    let message =
        |place: &str| format!("{place}: the line is not UTF-8 text; save the file as UTF-8, without NUL or U+FFFD");
    assert_eq!(errors("java.env", b"# Pr\xfcfstand\nJVMFLAGS=-Dzookeeper.snapCount=7 # \xff\n"), "");
    assert_eq!(errors("java.env", b"#\n# zeroed \0\0"), message("java.env:2"));
    assert_eq!(errors("java.env", b"#\nJVMFLAGS=-Dpassword=gr\xfcn\n"), message("java.env:2"));
    assert_eq!(errors("java.env", b"A\0=\0B\0"), message("java.env:1"));
    assert_eq!(errors("myid", b"\xff\xfe1\0\r\0\n\0"), "");
    assert_eq!(errors("myid", b"1\0\n\0"), message("myid:1"));
}

/// Loads a configuration from a directory with these scripts; returns the settings that come from them, and the warnings.
fn beside(scripts: &[(&str, &str)], env: &[(&str, &str)]) -> (Vec<String>, Vec<String>) {
    let dir = tempfile::tempdir().unwrap();
    scripts.iter().for_each(|(name, text)| std::fs::write(dir.path().join(name), text).unwrap());
    let file = Some((dir.path().join("zoo.cfg"), b"dataDir=/d".to_vec()));
    let env = env.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let (config, problems) = Config::load(&Inputs { file, env, flags: Vec::new() }, 1).unwrap();
    let path = format!("{}/", dir.path().display());
    let given = config.settings.effective().into_iter().filter(|setting| setting.source.to_string().contains("-D"));
    let shown =
        given.map(|setting| format!("{}={} ({})", setting.name, setting.value, setting.source).replace(&path, ""));
    (shown.collect(), problems.warnings.iter().map(|warning| warning.to_string().replace(&path, "")).collect())
}

#[test]
fn env_scripts_next_to_the_config_file_are_read() {
    let java_env = "# memory\nexport SERVER_JVMFLAGS=\"-Xmx2g -Djute.maxbuffer=0x300000 $SERVER_JVMFLAGS\"\n";
    let (given, warnings) = beside(&[("java.env", java_env)], &[("SERVER_JVMFLAGS", "-Dzookeeper.snapCount=7")]);
    assert_eq!(
        given,
        [
            "jute.maxbuffer=0x300000 (java.env:2, -Djute.maxbuffer)",
            "snapCount=7 (environment SERVER_JVMFLAGS, -Dzookeeper.snapCount)",
        ]
    );
    assert_eq!(warnings, Vec::<String>::new());
    // A script that replaces the variable drops the flags that the environment had in it.
    let (given, _) = beside(&[("java.env", "JVMFLAGS=-Xmx1g")], &[("JVMFLAGS", "-Dzookeeper.snapCount=7")]);
    assert_eq!(given, Vec::<String>::new());
    let (given, _) = beside(&[], &[("ZOO_DATADIR_AUTOCREATE_DISABLE", "1")]);
    let source = "environment ZOO_DATADIR_AUTOCREATE_DISABLE, -Dzookeeper.datadir.autocreate";
    assert_eq!(given, [format!("datadir.autocreate=false ({source})")]);
    let debian = [("environment", "JAVA_OPTS=\"-Dznode.container.checkIntervalMs=500\"")];
    let (given, _) = beside(&debian, &[("JAVA_OPTS", "-Dzookeeper.snapCount=7")]);
    assert_eq!(given, ["znode.container.checkIntervalMs=500 (environment:1, -Dznode.container.checkIntervalMs)"]);
}

#[test]
fn a_jaas_file_in_a_script_is_used_or_is_a_failure() {
    let dir = tempfile::tempdir().unwrap();
    let jaas = "Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_a=\"${b}\"; };";
    std::fs::write(dir.path().join("jaas.conf"), jaas).unwrap();
    let access = |path: &str| {
        let script = format!("JVMFLAGS=\"-Db=c -Djava.security.auth.login.config={path}/jaas.conf\"");
        std::fs::write(dir.path().join("java.env"), script).unwrap();
        let file = Some((dir.path().join("zoo.cfg"), b"dataDir=/d".to_vec()));
        Config::load(&Inputs { file, ..Inputs::default() }, 1).unwrap().0.access
    };
    assert!(
        matches!(access("$ZOOCFGDIR").sasl.unwrap().logins, Logins::Passwords(users) if users.expose()["a"] == "c")
    );
    assert!(access("$(pwd)").sasl_failure.unwrap().reason.contains("depends on running a script"));
}

#[test]
fn quotes_in_one_jvm_flag_preserve_backslashes_in_another() {
    let rule = r"RULE:[1:$1](\Qa.b\E)";
    let flags = format!("-Dx='a b' -Dzookeeper.security.auth_to_local={rule} -Dy=\"");
    let (config, _) = of("dataDir=/d", &[("JDK_JAVA_OPTIONS", &flags)]);
    assert_eq!(config.settings.text(&keys::AUTH_TO_LOCAL), Some(rule));
}

#[test]
fn jvm_flags_that_are_ignored_or_differ_from_zookeeper_cause_warnings() {
    let java_env =
        "JVMFLAGS=\"-DsnapCount=7 -Dzookeeper.ssl.keyStore.password=$(cat /secret) -Dzookeeper.tickTime=70\"";
    let (given, warnings) = beside(&[("zookeeper-env.sh", java_env)], &[]);
    assert_eq!(given, ["tickTime=70 (zookeeper-env.sh:1, -Dzookeeper.tickTime)"]);
    assert_eq!(
        warnings,
        [
            "zookeeper-env.sh:1, -DsnapCount: has no effect without the zookeeper. prefix, as in ZooKeeper; use \
             -Dzookeeper.snapCount",
            "zookeeper-env.sh:1, -Dzookeeper.ssl.keyStore.password: is ignored: its value depends on running the \
             script, and scripts are only parsed; use a literal value, or set it in the configuration file",
            "zookeeper-env.sh:1, -Dzookeeper.tickTime: tickTime=70 takes effect in Ringkeeper, but ZooKeeper reads this \
             setting only from the configuration file; move it to the file if it is intended, or remove it",
        ]
    );
}

#[test]
fn jvm_flags_whose_effect_would_be_missed_cause_warnings() {
    for (flag, named) in [
        ("-javaagent:/opt/exporter.jar=7071:rules.yml", "-javaagent"),
        ("-Dcom.sun.management.jmxremote.port=9999", "-Dcom.sun.management.jmxremote.port"),
        ("-Dcom.sun.net.ssl.checkRevocation=true", "-Dcom.sun.net.ssl.checkRevocation=true"),
    ] {
        let flags = format!("-Xmx1g {flag} -Dcom.sun.net.ssl.checkRevocation=false");
        let (_, warnings) = of("dataDir=/d", &[("KAFKA_OPTS", &flags)]);
        let expected = format!("environment KAFKA_OPTS, {named}: has no effect: there is no JVM; ");
        assert!(warnings.len() == 1 && warnings[0].starts_with(&expected), "{warnings:?}");
    }
}

#[test]
fn harmless_settings_of_zookeeper_only_cause_a_warning() {
    for setting in ["emulate353TTLNodes=true", "multiRead.maxOps=1000", "multiRead.maxResponseBytes=8388608"] {
        let (flag, (key, _)) = (format!("-Dzookeeper.{setting}"), setting.split_once('=').unwrap());
        for (_, warnings) in [of(&format!("dataDir=/d\n{setting}"), &[]), of("dataDir=/d", &[("JVMFLAGS", &flag)])] {
            assert!(warnings.len() == 1 && warnings[0].contains(&format!("{key} has no effect: ")), "{warnings:?}");
        }
    }
}

fn image(env: &[(&str, &str)], flags: &[(&str, &str)]) -> Result<(Config, Problems), Problems> {
    load_with(None, env, flags)
}

#[test]
fn zookeeper_image_variables_replace_a_config_file() {
    let official = [
        ("ZOO_MY_ID", "2"),
        ("ZOO_DATA_DIR", "/nowhere/of/ringkeeper"),
        ("ZOO_SERVERS", "server.1=a:2888:3888;2181 server.2=b:2888:3888;2181\nserver.3=c:2888:3888;2181"),
        ("ZOO_CFG_EXTRA", "snapCount=7 maxCnxns=9"),
    ];
    let (config, problems) = image(&official, &[]).unwrap();
    assert_eq!(problems, Problems::default());
    let ensemble = config.ensemble.as_ref().unwrap();
    assert_eq!((ensemble.id, ensemble.members.len(), config.clients.address.port), (2, 3, 2181));
    assert_eq!((config.sessions.tick, config.snapshots.every_transactions), (Duration::from_millis(2000), 7));
    let shown = config.settings.effective().into_iter().find(|setting| setting.name == "server.3").unwrap();
    assert_eq!(shown.source.to_string(), "environment ZOO_SERVERS");

    let bitnami = |servers| {
        let env = [("ZOO_SERVER_ID", "5"), ("ZOO_DATA_DIR", "/nowhere/of/ringkeeper"), ("ZOO_SERVERS", servers)];
        image(&env, &[])
            .map(|(config, _)| config.ensemble.unwrap().members.iter().map(|member| member.id).collect::<Vec<_>>())
    };
    assert_eq!(bitnami("a:2888:3888::5,b:2888:3888::6,c:2888:3888:observer::7"), Ok(vec![5, 6, 7]));
    let unnumbered = bitnami("a:2888:3888, b:2888:3888; c:2888:3888").unwrap_err();
    assert!(unnumbered.errors[0].to_string().contains("server.id=5 is not among the configured server IDs (1 2 3)"));
    let nonsense = bitnami("a b c").unwrap_err();
    assert!(
        nonsense.errors[0].to_string().starts_with("environment ZOO_SERVERS: a is not a valid server entry"),
        "{nonsense}"
    );

    // Members in the server's own variables or flags replace those in `ZOO_SERVERS`.
    let lines = [("server.1", "x:1:2"), ("server.id", "1")];
    assert_eq!(image(&official, &lines).unwrap().0.ensemble, None);
    let sasl = image(&[("ZOO_ENABLE_AUTH", "yes"), ("ZOO_DATA_DIR", "/d")], &[]).unwrap_err();
    assert!(sasl.to_string().contains("would reject every client"), "{sasl}");
}

#[test]
fn image_variables_define_sasl_users() {
    let env = [
        ("ZOO_DATA_DIR", "/nowhere/of/ringkeeper"),
        ("ZOO_ENABLE_AUTH", "yes"),
        ("ZOO_SERVER_USERS", "app, other"),
        ("ZOO_SERVER_PASSWORDS", "se\"cr\\et;x"),
        ("ZOO_ENABLE_QUORUM_AUTH", "yes"),
        ("ZOO_QUORUM_SERVER_USERS", "zk"),
        ("ZOO_QUORUM_SERVER_PASSWORDS", "y"),
        ("ZOO_QUORUM_LEARNER_USER", "zk"),
        ("ZOO_QUORUM_LEARNER_PASSWORD", "y"),
        ("ZOO_MY_ID", "1"),
        ("ZOO_SERVERS", "a:2888:3888 b:2888:3888 c:2888:3888"),
    ];
    let (config, problems) = image(&env, &[]).unwrap();
    assert_eq!(told(&problems.warnings), Vec::<String>::new());
    let Some(Sasl { logins: Logins::Passwords(users), .. }) = &config.access.sasl else { panic!("nobody can log in") };
    assert_eq!((users.0["app"].expose(), users.0["other"].expose()), ("se\"cr\\et", "x"));
    assert_eq!(config.access.required_schemes.as_deref(), Some(&["sasl".to_owned()][..]));
    let between = config.ensemble.unwrap().sasl.unwrap();
    assert!(between.required_outgoing && between.required_incoming);
    assert!(config.settings.effective().iter().all(|setting| !setting.value.contains("se\"cr")));
    let one_too_many = image(&[env[0], env[2], ("ZOO_SERVER_PASSWORDS", "x")], &[]).unwrap_err();
    assert!(one_too_many.to_string().contains("lists 2 users, but ZOO_SERVER_PASSWORDS has 1"), "{one_too_many}");
}

#[test]
fn list_variables_accept_common_separators_comments_and_quotes() {
    let with = |servers, extra| {
        let env = [("ZOO_DATA_DIR", "/nowhere/of/ringkeeper"), ("ZOO_MY_ID", "1"), ("ZOO_SERVERS", servers)];
        let (config, problems) = image(&[&env[..], &[("ZOO_CFG_EXTRA", extra)]].concat(), &[]).unwrap();
        let members = config.ensemble.map_or(1, |ensemble| ensemble.members.len());
        (members, config.snapshots.every_transactions, told(&problems.warnings))
    };
    let three = "server.1=a:2888:3888;2181;server.2=b:2888:3888;2181,server.3=c:2888:3888;2181";
    assert_eq!(with(three, "# Rarely, for a small disk.\nsnapCount=7"), (3, 7, vec![]));
    assert_eq!(with(three, "#snapCount=7 #and more"), (3, 100_000, vec![]));
    // A list in a compose file, `- NAME="..."`, passes the quotes on.
    assert_eq!(with("\"server.1=a:2888:3888;2181\"", "'snapCount=7'"), (1, 7, vec![]));
}

#[test]
fn bitnami_image_variables_are_translated() {
    let dir = tempfile::tempdir().unwrap();
    let secret = dir.path().join("secret");
    std::fs::write(&secret, "no\n").unwrap();
    let mut env = vec![
        ("ZOO_DATA_DIR", "/d"),
        ("ZOO_TLS_CLIENT_AUTH", "none"),
        ("ZOO_TLS_CLIENT_KEYSTORE_FILE", "/k"),
        ("ZOO_TLS_CLIENT_KEYSTORE_PASSWORD_FILE", secret.to_str().unwrap()),
        ("ZOO_PROMETHEUS_METRICS_PORT_NUMBER", "9141"),
        ("ZOO_LOG_LEVEL", "WARN"),
        ("ZOO_CFG_extendedTypesEnabled", "true"),
        ("ZOO_CFG_admin_idleTimeout", "7000"),
    ];
    let off = image(&env, &[]).unwrap().0;
    assert_eq!((off.tls, off.admin.metrics, off.logging.filter.as_str()), (None, None, "warn"));
    assert_eq!((off.tree.extended_types, off.admin.idle.as_secs()), (true, 7));
    env.extend([("ZOO_TLS_CLIENT_ENABLE", "true"), ("ZOO_ENABLE_PROMETHEUS_METRICS", "yes")]);
    let on = image(&env, &[]).unwrap().0;
    let secure = on.clients.secure.map(|address| address.port);
    assert_eq!((on.clients.plain, on.clients.address.port, secure), (true, 2181, Some(3181)));
    assert_eq!(on.admin.metrics.map(|address| address.port), Some(9141));
    assert_eq!(on.settings.secret(&keys::SSL_KEY_STORE_PASSWORD), Some("no".into()), "it is no switch");
    std::fs::remove_file(&secret).unwrap();
    let problems = image(&env, &[]).unwrap_err();
    assert!(
        problems.errors[0].to_string().contains("_PASSWORD_FILE: ") && problems.to_string().contains("No such file")
    );
}

#[test]
fn with_a_config_file_image_variables_set_only_server_id_and_log_level() {
    let dir = tempfile::tempdir().unwrap();
    let text = format!("dataDir={}\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2", dir.path().display());
    let id = || {
        let (config, warnings) =
            of(&text, &[("ZOO_MY_ID", "2"), ("ZOO_TICK_TIME", "7"), ("ZOO_LOG4J_PROP", "DEBUG,CONSOLE")]);
        assert_eq!((config.sessions.tick, &*config.logging.filter), (Duration::from_millis(3000), "debug"));
        (config.ensemble.unwrap().id, warnings.len())
    };
    assert_eq!(id(), (2, 0));
    std::fs::write(dir.path().join("myid"), "3").unwrap();
    assert_eq!(id(), (3, 1), "it is written once, from the variable, and counts from then on");
}

#[test]
fn kubernetes_service_variables_are_ignored() {
    let env = [
        ("RINGKEEPER_SERVICE_HOST", "10.0.0.1"),
        ("RINGKEEPER_SERVICE_PORT", "2181"),
        ("RINGKEEPER_SERVICE_PORT_CLIENT", "2181"),
        ("RINGKEEPER_PORT", "tcp://10.0.0.1:2181"),
        ("RINGKEEPER_PORT_2181_TCP", "tcp://10.0.0.1:2181"),
        ("RINGKEEPER_PORT_2181_TCP_PROTO", "tcp"),
        ("RINGKEEPER_PORT_2181_TCP_ADDR", "10.0.0.1"),
        ("RINGKEEPER_CLIENT_SERVICE_HOST", "10.0.0.2"),
        ("RINGKEEPER_CLIENT_PORT", "tcp://10.0.0.2:2181"),
        ("RINGKEEPER_TICK_TIME", "70"),
    ];
    let (config, warnings) = of("dataDir=/d", &env);
    assert_eq!(warnings, Vec::<String>::new());
    assert_eq!((config.clients.address.port, config.sessions.tick), (2181, Duration::from_millis(70)));
}
