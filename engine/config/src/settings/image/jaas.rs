//! Reads the Bitnami image's variables for SASL users.

use super::variables::{read_variable, setting};
use crate::settings::problem::{Problem, Problems};
use crate::settings::{Inputs, Setting, Source, keys};

/// Builds the JAAS configuration that the Bitnami image generates: the accepted users for clients and peers, and this
/// server's credentials. It applies even with a configuration file, since it is not part of that file.
pub(super) fn inline_config(inputs: &Inputs, problems: &mut Problems) -> Option<Setting> {
    const CLASS: &str = "org.apache.zookeeper.server.auth.DigestLoginModule required";
    /// Each section, with the variables for its users and for their passwords.
    const SECTIONS: [(&str, &str, &str); 2] = [
        ("Server", "ZOO_SERVER_USERS", "ZOO_SERVER_PASSWORDS"),
        ("QuorumServer", "ZOO_QUORUM_SERVER_USERS", "ZOO_QUORUM_SERVER_PASSWORDS"),
    ];
    let quoted = |text: &str| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""));
    let mut text = String::new();
    // Messages name the last variable that contributed as the source.
    let mut source_variable = None;
    for (section, users_variable, passwords_variable) in SECTIONS {
        let mut read_list = |variable| -> Vec<String> {
            let list = read_variable(&inputs.env, variable, problems).unwrap_or_default();
            list.split([',', ';', ' ']).filter(|item| !item.is_empty()).map(str::to_owned).collect()
        };
        let names = read_list(users_variable);
        let passwords = read_list(passwords_variable);
        if names.len() != passwords.len() {
            let reason =
                format!("lists {} users, but {passwords_variable} has {} passwords", names.len(), passwords.len());
            let source = Source::Env(users_variable.to_owned());
            problems.reject(Problem::at(
                source,
                users_variable,
                reason,
                "set one password per user, without commas or spaces",
            ));
        } else if !names.is_empty() {
            let entries =
                names.iter().zip(&passwords).map(|(name, password)| format!(" user_{name}={}", quoted(password)));
            text += &format!("{section} {{ {CLASS}{}; }};\n", entries.collect::<String>());
            source_variable = Some(users_variable);
        }
    }
    let mut read_variable = |variable| read_variable(&inputs.env, variable, problems);
    if let (Some(user), Some(password)) =
        (read_variable("ZOO_QUORUM_LEARNER_USER"), read_variable("ZOO_QUORUM_LEARNER_PASSWORD"))
    {
        let (user, password) = (quoted(&user), quoted(&password));
        text += &format!("QuorumLearner {{ {CLASS} username={user} password={password}; }};\n");
        source_variable = Some("ZOO_QUORUM_LEARNER_USER");
    }
    source_variable.map(|variable| setting(variable, keys::JAAS_TEXT.name, &text))
}
