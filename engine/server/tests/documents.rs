//! Checks the manual's shape, and its pages against the program: quoted messages are real, and tests show each
//! supported feature of ZooKeeper. `.ci/links` checks the links.

use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the text of all files below these folders that have one of these extensions.
fn text_of(folders: &[&str], endings: &[&str]) -> String {
    let mut text = String::new();
    let mut folders: Vec<PathBuf> = folders.iter().map(|folder| root().join(folder)).collect();
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|is| endings.iter().any(|ending| is == *ending)) {
                text.push_str(&fs::read_to_string(&path).unwrap());
            }
        }
    }
    text
}

/// Joins string literals that span several lines.
fn unfold(text: &str) -> String {
    let (first, rest) = text.split_once("\\\n").unwrap_or((text, ""));
    rest.split("\\\n").fold(first.to_owned(), |unfolded, part| unfolded + part.trim_start())
}

#[test]
fn quoted_log_messages_exist_in_the_source() {
    let sources = [
        "engine/core/src",
        "engine/protocol/src",
        "engine/event-loop/src",
        "engine/runtime/src",
        "engine/config/src",
        "engine/host/src",
        "engine/offline/src",
        "engine/monitoring/src",
        "engine/daemon/src",
        "engine/server/src",
        "net/src",
        "txnlog/src",
    ];
    let program = unfold(&text_of(&sources, &["rs"]));
    let page = fs::read_to_string(root().join("docs/reference/log-messages.md")).unwrap();
    let quotes: Vec<&str> = page.lines().flat_map(|line| line.split('"').skip(1).step_by(2)).collect();
    assert!(quotes.len() > 30, "the page quotes messages: {quotes:?}");
    let unknown: Vec<&&str> = quotes.iter().filter(|quote| !program.contains(**quote)).collect();
    assert!(unknown.is_empty(), "no message of the program has these words: {unknown:#?}");
}

/// Guarantees of `docs/reference/differences-from-zookeeper.md`: the first cell of a table row, and the tests that show it.
const GUARANTEES: &[(&str, &str)] = &[
    (
        "Java, C, Rust `zookeeper-client`",
        "the_java_client_works the_java_client_works_with_three_servers
         c_client_works_and_fails_over_to_another_server one_shot_watches_fire_once persistent_watches_stay
         sessions_are_taken_over_and_outlive_the_server",
    ),
    (
        "Curator: locks, elections, caches, counters, groups, queues",
        "curator_recipes_keep_their_guarantees_across_leader_failures",
    ),
    (
        "kazoo: locks, elections, queues, barriers, parties, leases, caches",
        "test_lock_excludes test_election test_queue test_double_barrier test_leases test_tree_cache",
    ),
    (
        "create, create2, set, get, exists, delete, getChildren, getChildren2, getACL, setACL, sync",
        "ringkeeper_agrees_with_zookeeper test_create_with_stat",
    ),
    (
        "multi, multiRead, check, getEphemerals, getAllChildrenNumber, whoAmI",
        "ringkeeper_agrees_with_zookeeper test_transaction_fails_as_a_whole",
    ),
    (
        "sequential, ephemeral, container and TTL nodes; quotas (`/zookeeper/quota`, `enforceQuota`)",
        "ringkeeper_agrees_with_zookeeper test_sequences test_ephemerals ttl_record_without_ttl_flag
         only_the_deepest_quota_counts_and_a_root_quota_is_ignored",
    ),
    (
        "watches of data, existence and children, also persistent and recursive; setWatches, setWatches2, \
         removeWatches, checkWatches",
        "ringkeeper_agrees_with_zookeeper watch_kinds_per_path events_come_before_newer_data",
    ),
    ("`/zookeeper/config`", "test_configuration_node"),
    ("reconfig", "test_reconfig_is_rejected"),
    (
        "timeouts between `minSessionTimeout` and `maxSessionTimeout`",
        "session_limits_follow_the_tick_unless_given_and_must_not_cross
         a_session_expires_between_its_timeout_and_one_tick_later",
    ),
    (
        "reconnecting to any server that is not behind the client, with watches set again",
        "test_session_outlives_its_connection sessions_and_ephemeral_nodes_outlive_their_server_and_move",
    ),
    (
        "sessions survive the restart of one or all servers",
        "test_sessions_outlive_the_server acknowledged_writes_survive_killing_all_servers",
    ),
    (
        "read-only mode (`readonlymode.enabled`)",
        "the_last_server_is_read_only_until_there_is_a_quorum_again
         zookeepers_last_server_is_read_only_in_the_same_way test_reads_continue_without_a_quorum",
    ),
    (
        "local sessions (`localSessionsEnabled`, `localSessionsUpgradingEnabled`)",
        "sessions_are_local_until_they_own_an_ephemeral_node
         zookeepers_leader_has_local_sessions_in_the_same_way",
    ),
    (
        "`jute.maxbuffer`, `largeRequestThreshold`, `largeRequestMaxBytes`, `maxClientCnxns`, `maxCnxns`, \
         `clientTcpKeepAlive`",
        "a_request_over_the_limit_closes_the_connection limits_are_enforced_and_closed_connections_free_their_slots
         connection_limits_are_reloaded_on_sighup large_requests_are_limited_in_total_bytes",
    ),
    ("`globalOutstandingLimit`, `request_throttle_max_requests`", "outstanding_request_limits_apply_backpressure"),
    (
        "`connection_throttle_tokens` and its refill",
        "connect_tokens_run_out_and_refill sessions_are_limited_in_number_and_rate",
    ),
    (
        "schemes world, auth, digest, ip, ensemble; super user by digest; `DigestAuthenticationProvider.*`",
        "test_acls test_acl_of_an_address test_super_user digests_are_those_of_zookeeper
         test_unknown_auth_scheme_is_rejected passwords_are_hashed_with_the_configured_digest_algorithm
         digest_authentication_can_be_disabled ensemble_auth_scheme_checks_the_ensemble_name",
    ),
    (
        "client TLS: `secureClientPort`, `client.portUnification`, `ssl.*`, `client.certReload`",
        "certificates_revoked_by_ocsp_are_rejected certificates_revoked_by_a_crl_are_rejected
         clients_with_certificates_work_as_any_others rejected_tls_connections_are_logged_with_the_reason
         unified_port_serves_tls_and_plaintext certificates_are_renewed_and_connections_live_on
         debians_zkcli_works_over_tls",
    ),
    (
        "`x509` identities, `X509AuthenticationProvider.superUser`, `ssl.x509.clientCertId*`",
        "subjects_of_certificates_are_identities subjects_are_spelt_as_java_does
         subject_alternative_names_are_identities_if_configured an_alternative_name_is_an_identity_if_only_one_fits",
    ),
    (
        "server TLS: `sslQuorum`, `portUnification`, `ssl.quorum.*`, `sslQuorumReloadCertFiles`",
        "rolling_migration_to_quorum_tls_works_under_load
         rejected_peer_certificates_are_logged_on_both_sides_until_replaced",
    ),
    (
        "admin TLS: `admin.forceHttps`, `admin.portUnification`, `admin.needClientAuth`, `Authorization: x509`",
        "metrics_are_served_over_https admin_port_serves_https_only_or_both_as_configured
         client_certificate_authenticates_admin_requests backup_and_restore_commands_work_over_https
         certificates_are_renewed",
    ),
    (
        "client SASL: DIGEST-MD5, Kerberos, `sasl` identities, `superUser`, `security.auth_to_local`, \
         `allowSaslFailedClients`, `sessionRequireClientSASLAuth`",
        "sasl_users_authenticate_and_their_acls_apply test_sasl_acls_admit_only_the_named_user
         wrong_credentials_and_replays_are_rejected password_is_valid_only_for_its_own_user
         required_sasl_rejects_unauthenticated_clients zkcli_of_debian_logs_in clients_log_in_by_kerberos
         rules_are_those_of_hadoop",
    ),
    (
        "server SASL: `quorum.auth.*`",
        "rolling_migration_to_quorum_sasl_works_under_load peers_authenticate_with_kerberos
         replayed_or_malformed_sasl_frames_are_rejected",
    ),
    (
        "audit log (`audit.enable`)",
        "audit_lines_match_zookeepers json_audit_file_records_writes_of_a_client_that_disconnects_early",
    ),
    (
        "`server.N=` lines, `myid`, observers",
        "dev_runs_three_servers_restarts_a_killed_one_and_cleans_up
         observer_clients_read_and_write_across_leader_failures an_observer_does_not_elect_a_leader",
    ),
    ("replacing a dead leader", "leader_kill_causes_no_errors_for_clients_of_followers"),
    (
        "a paused or isolated leader acknowledges nothing",
        "a_leader_that_was_paused_acknowledges_nothing_and_comes_back_as_a_follower
         partitioned_leader_acknowledges_nothing_while_the_majority_continues",
    ),
    ("rolling restarts", "rolling_restarts_under_load_lose_no_write_and_no_session"),
    ("a server with an empty disk gets all data", "server_with_a_replaced_disk_recovers_from_its_peers"),
    (
        "damaged logs and snapshots",
        "log_corrupted_in_the_middle_is_repaired_from_peers no_leader_is_elected_if_a_majority_has_lost_data",
    ),
    (
        "`group.N`, `weight.N`",
        "groups_and_weights_determine_the_quorum static_members_need_a_majority_and_their_groups",
    ),
    ("Ringkeeper and ZooKeeper in one ensemble", "data_of_another_ensemble_is_not_overwritten"),
    (
        "`zoo.cfg`; system properties, also in `JVMFLAGS` and `java.env`",
        "zookeeper_prefix_of_keys_is_optional config_file_overrides_jvm_flags
         env_scripts_next_to_the_config_file_are_read values_are_taken_as_zookeeper_takes_them",
    ),
    (
        "files of ZooKeeper's package and image, Kafka, Pulsar, Strimzi, Ambari, Helm charts, Ansible and Puppet \
         roles",
        "the_files_of_packages_images_and_charts_are_taken_as_they_are",
    ),
    (
        "variables of the container images (`ZOO_SERVERS`, `ZOO_MY_ID`, ...)",
        "zookeeper_image_variables_replace_a_config_file",
    ),
    ("`dynamicConfigFile`", "members_are_read_from_the_dynamic_config_file"),
    (
        "`zkCli.sh`, four-letter words, `4lw.commands.whitelist`",
        "zkcli_script_output_matches_the_recording shell_output_matches_zkcli one_command_at_a_time
         a_person_at_a_terminal conf_starts_with_the_recorded_lines mntr_has_the_recorded_gauges
         four_letter_commands_follow_the_whitelist words_and_commands_have_zookeepers_fields",
    ),
    (
        "admin commands over HTTP",
        "words_and_commands_have_zookeepers_fields snapshot_download_needs_authorization
         online_restore_resets_the_whole_ensemble_and_notifies_clients
         invalid_snapshot_is_rejected_and_changes_nothing",
    ),
    (
        "Prometheus provider (`metricsProvider.*`, port 7000 or `httpsPort`); its dashboards and rules, or the JMX \
         exporter's",
        "metrics_port_serves_only_metrics every_zookeeper_prometheus_metric_is_served_or_listed_as_absent
         manual_lists_every_absent_metric jmx_style_metrics_have_the_gauges_values",
    ),
    (
        "data directories of 3.4 to 3.10",
        "import_and_export_round_trip_with_zookeeper compressed_and_older_snapshots_are_read
         every_flipped_bit_of_a_snapshot_is_detected logs_from_the_first_transaction_load_without_a_snapshot",
    ),
];

#[test]
fn each_row_of_the_compatibility_table_is_tested() {
    let tests = text_of(&["engine", "txnlog", "net", "loadgen", "tests"], &["rs", "py"]);
    let exists = |name: &str| ["fn ", "def "].iter().any(|word| tests.contains(&format!("{word}{name}(")));
    for (guarantee, named) in GUARANTEES {
        let missing: Vec<&str> = named.split_whitespace().filter(|name| !exists(name)).collect();
        assert!(missing.is_empty() && !named.is_empty(), "{guarantee}: these tests do not exist: {missing:?}");
    }
    let page = fs::read_to_string(root().join("docs/reference/differences-from-zookeeper.md")).unwrap();
    let rows: Vec<(&str, &str)> = page
        .lines()
        .filter(|line| line.starts_with("| ") && !line.ends_with("| Works |"))
        .map(|row| row.trim_matches(['|', ' ']).split_once(" | ").unwrap_or_else(|| panic!("two columns: {row}")))
        .collect();
    for (guarantee, state) in &rows {
        let is_tested = GUARANTEES.iter().any(|(tested, _)| tested == guarantee);
        assert!(is_tested || state.starts_with("no"), "{guarantee}: PROMISES has no tests for this row");
    }
    for (guarantee, _) in GUARANTEES {
        assert!(
            rows.iter().any(|(row, _)| row == guarantee),
            "{guarantee}: docs/reference/differences-from-zookeeper.md has no such row"
        );
    }
}

/// Pages that programs write: their rows are as long as their texts.
const GENERATED: [&str; 3] = ["reference/settings.md", "reference/metrics.md", "internals/server-protocol.md"];

/// Returns each page of the manual but its index: the path below `docs`, and the text.
fn manual() -> Vec<(String, String)> {
    let mut pages = Vec::new();
    for folder in ["guides", "reference", "internals"] {
        for file in fs::read_dir(root().join("docs").join(folder)).unwrap().map(Result::unwrap) {
            if file.path().extension().is_some_and(|extension| extension == "md") {
                let name = format!("{folder}/{}", file.file_name().display());
                pages.push((name, fs::read_to_string(file.path()).unwrap()));
            }
        }
    }
    pages
}

#[test]
fn pages_of_the_manual_fit_a_terminal() {
    let mut long = Vec::new();
    for (name, text) in manual().iter().filter(|(name, _)| !GENERATED.contains(&name.as_str())) {
        let mut is_code = false;
        for (number, line) in text.lines().enumerate() {
            is_code ^= line.trim_start().starts_with("```");
            let most = if line.starts_with('|') { 160 } else { 120 };
            let width = without_link_targets(line).chars().count();
            if !is_code && width > most {
                long.push(format!("{name}:{}: {width} columns, {most} at most", number + 1));
            }
        }
    }
    assert!(long.is_empty(), "{long:#?}");
}

/// A link's target cannot be wrapped.
fn without_link_targets(line: &str) -> String {
    let mut parts = line.split("](");
    let first = parts.next().unwrap().to_owned();
    parts.fold(first, |text, part| text + part.split_once(')').map_or(part, |(_, rest)| rest))
}

#[test]
fn each_page_is_named_as_its_title_and_listed() {
    let [index, summary] =
        ["docs/index.md", ".mdbook/SUMMARY.md"].map(|list| fs::read_to_string(root().join(list)).unwrap());
    for (name, text) in manual() {
        let title = text.lines().next().unwrap().strip_prefix("# ").expect("a page begins with its title");
        let file = title.to_lowercase().replace('/', "").replace(' ', "-");
        assert!(name.ends_with(&format!("/{file}.md")), "{name} has the title {title}");
        assert!(index.contains(&format!("]({name})")), "the index lacks {name}");
        assert!(summary.contains(&format!("[{title}](docs/{name})")), "the site's table of contents lacks {name}");
    }
}

#[test]
fn guides_and_reference_leave_earlier_releases_to_the_changelog() {
    let phrases = ["earlier release", "older release", "previous release", "elease 0.", "0.1.0", "development build"];
    for (name, text) in manual().iter().filter(|(name, _)| !name.starts_with("internals/")) {
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(phrases.iter().find(|phrase| text.contains(**phrase)), None, "{name}");
    }
}

/// A format or protocol cannot change without the row of this version in the table.
#[test]
fn the_table_of_versions_starts_with_this_version() {
    let read = |file: &str| fs::read_to_string(root().join(file)).unwrap();
    let version = env!("CARGO_PKG_VERSION");
    let handshake = read("net/src/links/hello.rs");
    let (_, range) = handshake.split_once("const VERSIONS: RangeInclusive<u16> = ").unwrap();
    let (_, range) = range.split_once("..=").unwrap();
    let (link_protocol, _) = range.split_once(';').unwrap();

    let formats = read("docs/internals/formats.md");
    let newest = formats.lines().skip_while(|line| !line.starts_with("| Version | Commit |")).nth(2).unwrap();
    let cells: Vec<&str> = newest.split('|').map(str::trim).collect();
    let format_level = ringkeeper_core::tree::FORMAT_LEVEL.to_string();
    assert_eq!([cells[3], cells[4]], [&format_level, link_protocol]);

    let changelog = read("CHANGELOG.md");
    assert_eq!(cells[1], version);
    let section = changelog.lines().find_map(|line| line.strip_prefix("## ")).unwrap();
    assert_eq!(section.split(' ').next(), Some(version));
    assert!(read("deploy/helm/ringkeeper/Chart.yaml").contains(&format!("appVersion: {version}\n")));
    assert!(read("deploy/kubernetes/ringkeeper.yaml").contains(&format!("image: ringkeeper:{version}\n")));
}
