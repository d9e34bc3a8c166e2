//! Authenticates clients, and other servers, by SASL. Tokens come with requests, or before a link between servers. A
//! mechanism interprets them; a server has one for clients and one for servers.
//!
//! Source: `ZooKeeperServer.processSasl`, `SaslServerCallbackHandler`.

pub use ringkeeper_protocol::sasl::{Answer, Exchange, Initiator, Mechanism, digest_md5, scram};

use crate::acl::{ANY_SASL_USER, Id};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD as BASE64;
use regex::{Regex, RegexBuilder};
use sha1::{Digest as _, Sha1};
use std::fmt::{Debug, Formatter};
use thiserror::Error;

/// Memory that the rules of an operator may take, compiled.
const PATTERN_BYTES: usize = 1 << 20;

/// SASL settings of a server.
pub struct Sasl {
    pub mechanism: Box<dyn Mechanism>,
    /// Rules that turn a principal into its name in ACLs.
    pub names: NameRules,
    /// User name in ACLs that stands for every user.
    pub any_user: Option<String>,
    /// A client that fails stays connected, without the identity (`allowSaslFailedClients`).
    pub allow_failed: bool,
    /// Random, and known to this server alone: the nonces are derived from it.
    pub secret: [u8; 32],
}

impl Debug for Sasl {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        let Sasl { mechanism, names, any_user, allow_failed, secret: _ } = self;
        f.debug_struct("Sasl")
            .field("mechanism", mechanism)
            .field("names", names)
            .field("any_user", any_user)
            .field("allow_failed", allow_failed)
            .finish_non_exhaustive()
    }
}

impl Sasl {
    /// Begins the exchange with a client that has sent its first token. `number` must be different for each client.
    pub(crate) fn begin(&self, number: [u64; 2]) -> Box<dyn Exchange> {
        let hash = Sha1::new().chain_update(self.secret).chain_update(number[0].to_le_bytes());
        self.mechanism.begin(BASE64.encode(hash.chain_update(number[1].to_le_bytes()).finalize()))
    }

    /// Returns the identities of a client that has proved to be this principal.
    pub(crate) fn identities(&self, principal: &str) -> Result<Vec<Id>, String> {
        let name = self.names.name(principal)?;
        let any = self.any_user.as_ref().map(|any| Id::new(ANY_SASL_USER, any));
        Ok([Id::new("sasl", &name)].into_iter().chain(any).collect())
    }
}

/// `first/host@REALM`, or a name without a realm, which may have a slash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Principal<'a> {
    pub first: &'a str,
    pub host: Option<&'a str>,
    pub realm: Option<&'a str>,
}

impl Principal<'_> {
    /// Returns `None` if the text is neither.
    pub fn parse(text: &str) -> Option<Principal<'_>> {
        let Some((before, realm)) = text.split_once('@') else {
            return Some(Principal { first: text, host: None, realm: None });
        };
        let (first, host) = before.split_once('/').map_or((before, None), |(first, host)| (first, Some(host)));
        // A backslash would escape a character that is part of a name.
        let is_whole = !host.unwrap_or_default().contains('/') && !realm.contains(['@', '/']) && !text.contains('\\');
        is_whole.then_some(Principal { first, host, realm: Some(realm) })
    }
}

/// The rules of one server.
///
/// Names of principals in ACLs: `client/host@REALM` may become `client`, or stay as it is.
///
/// Source: ZooKeeper's `KerberosName`, which has its rules from Hadoop.
#[derive(Clone, Debug)]
pub struct NameRules {
    rules: Vec<Rule>,
    /// Realm whose principals need no rule but `DEFAULT`.
    pub default_realm: Option<String>,
    /// The name includes the principal's host.
    pub with_host: bool,
    /// The name includes the principal's realm.
    pub with_realm: bool,
}

impl Default for NameRules {
    fn default() -> NameRules {
        NameRules { rules: vec![Rule::Default], default_realm: None, with_host: true, with_realm: true }
    }
}

#[derive(Clone, Debug)]
enum Rule {
    /// Principals of the default realm go by their first part.
    Default,
    /// `RULE:[parts:format](matching)s/from/to/g`
    Made { parts: usize, format: String, matching: Option<Regex>, substitution: Option<Substitution> },
}

#[derive(Clone, Debug)]
struct Substitution {
    from: Regex,
    to: String,
    everywhere: bool,
}

/// Error in the text of a rule.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error("has an invalid rule: {0}")]
pub struct BadRule(String);

impl NameRules {
    /// Parses rules in the format of `security.auth_to_local`, with spaces or line ends between.
    ///
    /// # Errors
    /// If a rule is malformed.
    pub fn parse(text: &str) -> Result<NameRules, BadRule> {
        let mut rules = Vec::new();
        let mut rest = text.trim();
        while !rest.is_empty() {
            let (rule, behind) = Rule::parse(rest).map_err(|why| BadRule(format!("{rest} ({why})")))?;
            rules.push(rule);
            rest = behind.trim_start();
        }
        Ok(NameRules { rules, ..NameRules::default() })
    }

    /// Returns the principal's name in ACLs. If no rule gives it a short name, that is the whole principal. ZooKeeper
    /// then takes the name that the client asks for, which its own clients set to the same.
    ///
    /// # Errors
    /// If it is malformed.
    pub fn name(&self, principal: &str) -> Result<String, String> {
        let malformed = || format!("{principal:?} is not a valid principal");
        let Principal { first, host, realm } = Principal::parse(principal).ok_or_else(malformed)?;
        let Some(realm) = realm else { return Ok(first.to_owned()) };
        let fields: Vec<&str> = [realm, first].into_iter().chain(host).collect();
        let short = self.rules.iter().find_map(|rule| rule.apply(&fields, self.default_realm.as_deref()));
        let Some(mut name) = short.filter(|name| !name.contains(['/', '@'])) else { return Ok(principal.to_owned()) };
        if let Some(host) = host.filter(|_| self.with_host) {
            name = name + "/" + host;
        }
        if self.with_realm {
            name = name + "@" + realm;
        }
        Ok(name)
    }
}

impl Rule {
    /// Parses the first rule of the text. Returns it with the text behind it.
    fn parse(text: &str) -> Result<(Rule, &str), String> {
        if let Some(rest) = text.strip_prefix("DEFAULT") {
            return Ok((Rule::Default, rest));
        }
        let rest = text.strip_prefix("RULE:[").ok_or("a rule must be DEFAULT or RULE:[...]")?;
        let (shape, mut rest) = rest.split_once(']').ok_or("missing closing bracket")?;
        let (parts, format) = shape.split_once(':').ok_or("missing colon inside the brackets")?;
        let parts = parts.parse().map_err(|_| "the brackets must start with the number of principal components")?;
        let mut matching = None;
        if let Some(begun) = rest.strip_prefix('(') {
            let (pattern, behind) = begun.split_once(')').ok_or("missing closing parenthesis")?;
            (matching, rest) = (Some(compile(&format!("^(?:{})$", without_quoting(pattern)))?), behind);
        }
        let mut substitution = None;
        if let Some(begun) = rest.strip_prefix("s/") {
            let (from, behind) = begun.split_once('/').ok_or("unterminated substitution")?;
            let (to, behind) = behind.split_once('/').ok_or("unterminated substitution")?;
            let everywhere = behind.starts_with('g');
            rest = if everywhere { &behind[1..] } else { behind };
            substitution = Some(Substitution { from: compile(&without_quoting(from))?, to: groups(to), everywhere });
        }
        Ok((Rule::Made { parts, format: format.to_owned(), matching, substitution }, rest))
    }

    /// Returns the short name, if the rule applies to such a principal. `fields` are its realm and its parts.
    fn apply(&self, fields: &[&str], default_realm: Option<&str>) -> Option<String> {
        match self {
            Rule::Default => (default_realm == Some(fields[0])).then(|| fields[1].to_owned()),
            Rule::Made { parts, format, matching, substitution } => {
                let base = (*parts == fields.len() - 1).then(|| filled(format, fields))??;
                if matching.as_ref().is_some_and(|pattern| !pattern.is_match(&base)) {
                    return None;
                }
                Some(match substitution {
                    Some(Substitution { from, to, everywhere: true }) => from.replace_all(&base, to).into_owned(),
                    Some(Substitution { from, to, everywhere: false }) => from.replace(&base, to).into_owned(),
                    None => base,
                })
            }
        }
    }
}

fn compile(pattern: &str) -> Result<Regex, String> {
    RegexBuilder::new(pattern)
        .size_limit(PATTERN_BYTES)
        .build()
        .map_err(|error| error.to_string().lines().last().unwrap_or_default().trim_start_matches("error: ").to_owned())
}

/// Replaces Java's `\Q…\E` by the escaped text between them.
fn without_quoting(pattern: &str) -> String {
    let (mut made, mut rest) = (String::new(), pattern);
    while let Some((before, escaped)) = rest.split_once('\\') {
        made += before;
        if let Some(begun) = escaped.strip_prefix('Q') {
            let (quoted, behind) = begun.split_once("\\E").unwrap_or((begun, ""));
            made += &regex::escape(quoted);
            rest = behind;
        } else {
            let (first, behind) = escaped.split_at(escaped.ceil_char_boundary(1));
            made = made + "\\" + first;
            rest = behind;
        }
    }
    made + rest
}

/// Fills in a format: `$0` is the realm, `$1` and `$2` are the parts. Returns `None` if there is no such part.
fn filled(format: &str, fields: &[&str]) -> Option<String> {
    let mut pieces = format.split('$');
    let mut name = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let digits = piece.find(|c: char| !c.is_ascii_digit()).unwrap_or(piece.len());
        let field = piece[..digits].parse::<usize>().ok()?;
        name = name + fields.get(field)? + &piece[digits..];
    }
    Some(name)
}

/// Translates Java's replacement text, in which a backslash escapes the next character. The numbers of groups get
/// braces, to end them after one digit: Java ends a number where there can be no such group.
fn groups(replacement: &str) -> String {
    let (mut made, mut chars) = (String::with_capacity(replacement.len()), replacement.chars().peekable());
    while let Some(c) = chars.next() {
        match (c, chars.next_if(|next| c == '\\' || c == '$' && next.is_ascii_digit())) {
            ('\\', Some('$')) => made += "$$",
            ('\\', Some(escaped)) => made.push(escaped),
            (_, Some(group)) => made += &format!("${{{group}}}"),
            (_, None) => made.push(c),
        }
    }
    made
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(rules: &NameRules, principal: &str) -> String {
        rules.name(principal).unwrap_or_else(|error| format!("error: {error}"))
    }

    #[test]
    fn name_without_a_realm_is_unchanged() {
        let rules = NameRules::default();
        assert_eq!(["app", "app/host", "", "ü b"].map(|plain| name(&rules, plain)), ["app", "app/host", "", "ü b"]);
    }

    #[test]
    fn host_and_realm_are_kept_or_removed_as_configured() {
        let realm = Some("EXAMPLE.COM".to_owned());
        let all = NameRules { default_realm: realm, ..NameRules::default() };
        let short = NameRules { with_host: false, with_realm: false, ..all.clone() };
        assert_eq!(name(&all, "app/zk1@EXAMPLE.COM"), "app/zk1@EXAMPLE.COM");
        assert_eq!(name(&all, "app@EXAMPLE.COM"), "app@EXAMPLE.COM");
        assert_eq!(name(&short, "app/zk1@EXAMPLE.COM"), "app");
        assert_eq!(name(&NameRules { with_host: false, ..all.clone() }, "app/zk1@EXAMPLE.COM"), "app@EXAMPLE.COM");
        for other in ["app@OTHER.COM", "super@", "app/zk1@example.com"] {
            assert_eq!(name(&short, other), other);
        }
        for broken in ["a@b@c", "a/b/c@EXAMPLE.COM", "a@EXAMPLE.COM/b", "a\\/b@EXAMPLE.COM"] {
            assert!(name(&short, broken).contains("is not a valid principal"), "{broken}");
        }
    }

    #[test]
    fn rules_are_those_of_hadoop() {
        let of = |text: &str, principal: &str| {
            let rules = NameRules::parse(text).unwrap();
            let realm = Some("HERE".to_owned());
            name(&NameRules { default_realm: realm, with_host: false, with_realm: false, ..rules }, principal)
        };
        assert_eq!(of("RULE:[1:$1@$0](.*@FOREIGN)s/@.*// DEFAULT", "bob@FOREIGN"), "bob");
        assert_eq!(of("RULE:[1:$1@$0](.*@FOREIGN)s/@.*//\n  DEFAULT", "bob@HERE"), "bob");
        assert_eq!(of("RULE:[2:$1;$2](^.*;admin$)s/;admin$//", "ann/admin@X"), "ann");
        assert_eq!(of("RULE:[2:$1;$2](^.*;admin$)s/;admin$//", "ann@X"), "ann@X");
        assert_eq!(of("RULE:[1:$1]s/o/0/g", "foo@X"), "f00");
        assert_eq!(of("RULE:[1:$1]s/o/0/", "foo@X"), "f0o");
        assert_eq!(of("RULE:[1:$1]s/(f)(o+)/$2x$1/", "foo@X"), "ooxf");
        let quoted = r"RULE:[1:$1@$0](.*@\QA.B\E$)s/@\QA.B\E$//";
        assert_eq!([of(quoted, "bob@A.B"), of(quoted, "bob@AxB")], ["bob", "bob@AxB"]);
        assert_eq!(of(r"RULE:[1:$1](\Qf.o)s/\./\$\./", "f.o@X"), "f$.o");
        // A pattern must match the whole name.
        assert_eq!(of("RULE:[1:$1](o)", "foo@X"), "foo@X");
        assert_eq!(of("RULE:[1:$1@$0]", "foo@X"), "foo@X");
        assert_eq!(of("RULE:[1:$3]", "foo@X"), "foo@X");
        for bad in
            ["RULE", "RULE:[1:$1](", "RULE:[x:$1]", "RULE:[1:$1](()", "RULE:[1:$1]s/a/b", "default", "RULE:[1:$1]x"]
        {
            assert!(NameRules::parse(bad).is_err(), "{bad}");
        }
    }
}
