//! SASL: both sides of DIGEST-MD5 and SCRAM, and the names of Kerberos principals. The system's GSSAPI library parses
//! Kerberos tokens.
//!
//! Nonces are fixed, so that the seeds contain exchanges that succeed. Properties: no side accepts an exchange that
//! lacks the right proof, and any user with the right password can authenticate.

use crate::script;
use ringkeeper_core::sasl::digest_md5::{DigestMd5, DigestMd5Login};
use ringkeeper_core::sasl::scram::{Scram, ScramLogin};
use ringkeeper_core::sasl::{Initiator, Mechanism, NameRules, Principal};
use std::sync::LazyLock;

// Options: what the steps are. Their action bytes are ignored.

const DIGEST_RESPONSES: u8 = 0;
const DIGEST_CHALLENGES: u8 = 1;
const SCRAM_RESPONSES: u8 = 2;
const SCRAM_CHALLENGES: u8 = 3;
/// User, password and nonce of a correct DIGEST-MD5 exchange.
const CREDENTIALS: u8 = 4;
const PRINCIPALS: u8 = 5;
const MODES: u8 = 6;

const USER: &str = "zk";
const PASSWORD: &str = "secret";
pub(crate) const SERVER_NONCE: &str = "server-nonce";
const CLIENT_NONCE: &str = "client-nonce";
/// Highest SCRAM iteration count that is computed. Larger valid counts only take longer.
const MAX_ITERATIONS: u32 = 4100;

/// The server side of a mechanism, and an exchange with it that has succeeded.
pub(crate) struct Recording {
    pub(crate) mechanism: Box<dyn Mechanism>,
    pub(crate) responses: Vec<Vec<u8>>,
    pub(crate) challenges: Vec<Vec<u8>>,
}

pub(crate) static DIGEST: LazyLock<Recording> = LazyLock::new(|| {
    let mechanism = DigestMd5::new([(USER.to_owned(), PASSWORD.to_owned())]);
    Recording::new(Box::new(mechanism), digest_client(), USER)
});

pub(crate) static SCRAM: LazyLock<Recording> = LazyLock::new(|| {
    let mechanism = Scram::new([(USER.to_owned(), PASSWORD.to_owned())], [7; 32]);
    Recording::new(Box::new(mechanism), scram_client(), USER)
});

static RULES: LazyLock<NameRules> = LazyLock::new(|| {
    let text = r"RULE:[2:$1@$0](.*@OTHER)s/@.*// RULE:[1:$1](a.*)s/(.)b/$1/g RULE:[2:$2;$1](h.*) DEFAULT";
    let mut rules = NameRules::parse(text).expect("the rules are valid");
    rules.default_realm = Some("REALM".to_owned());
    rules
});

pub(crate) fn digest_client() -> Box<dyn Initiator> {
    Box::new(DigestMd5Login::new(USER, PASSWORD, CLIENT_NONCE.to_owned()))
}

fn scram_client() -> Box<dyn Initiator> {
    Box::new(ScramLogin::new(USER, PASSWORD, CLIENT_NONCE.to_owned()))
}

impl Recording {
    fn new(mechanism: Box<dyn Mechanism>, mut client: Box<dyn Initiator>, user: &str) -> Recording {
        let mut server = mechanism.begin(SERVER_NONCE.to_owned());
        let (mut responses, mut challenges, mut challenge) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            let response = client.answer(&challenge).expect("the client accepts a correct challenge");
            let answer = server.step(&response).expect("the server accepts a correct response");
            challenge = answer.token.unwrap_or_default();
            responses.push(response);
            challenges.push(challenge.clone());
            if let Some(principal) = answer.principal {
                assert_eq!((&*principal, client.finish(&challenge)), (user, Ok(())));
                return Recording { mechanism, responses, challenges };
            }
        }
    }
}

/// Returns true if `bytes` contain the proof with which the last of these recorded tokens ends.
pub(crate) fn has_proof(bytes: &[u8], recorded: &[Vec<u8>]) -> bool {
    let token = recorded.last().expect("an exchange has tokens");
    // A quoted value of DIGEST-MD5 may escape any character.
    let unescaped: Vec<u8> = bytes.iter().copied().filter(|byte| *byte != b'\\').collect();
    script::find(&unescaped, &token[token.len() - 32..]).is_some()
}

/// Plays an input. Returns the number of successful authentications and of accepted principals.
pub fn run(input: &[u8]) -> usize {
    let (options, steps) = script::parse(input);
    let tokens: Vec<&[u8]> = steps.into_iter().map(|(_, token)| token).collect();
    match options % MODES {
        DIGEST_RESPONSES => to_server(&DIGEST, &tokens),
        DIGEST_CHALLENGES => to_client(&DIGEST, digest_client(), &tokens),
        SCRAM_RESPONSES => to_server(&SCRAM, &tokens),
        SCRAM_CHALLENGES if tokens.iter().any(|token| is_expensive(token)) => 0,
        SCRAM_CHALLENGES => to_client(&SCRAM, scram_client(), &tokens),
        CREDENTIALS => with_credentials(&tokens),
        _ => tokens.iter().filter(|name| is_principal(&String::from_utf8_lossy(name))).count(),
    }
}

fn to_server(recording: &Recording, tokens: &[&[u8]]) -> usize {
    let (mut server, mut has_ended, mut accepted) = (recording.mechanism.begin(SERVER_NONCE.to_owned()), false, 0);
    for token in tokens {
        let answer = server.step(token);
        assert!(answer.is_err() || !has_ended, "an exchange allows one attempt");
        match answer.map(|answer| answer.principal) {
            Ok(None) => {}
            Ok(Some(principal)) => {
                assert!(principal == USER && has_proof(token, &recording.responses), "accepted without a proof");
                (has_ended, accepted) = (true, 1);
            }
            Err(_) => has_ended = true,
        }
    }
    accepted
}

fn to_client(recording: &Recording, mut client: Box<dyn Initiator>, tokens: &[&[u8]]) -> usize {
    client.answer(b"").expect("the client begins");
    let Some((last, challenges)) = tokens.split_last() else { return 0 };
    let accepts = challenges.iter().all(|token| client.answer(token).is_ok()) && client.finish(last).is_ok();
    assert!(!accepts || has_proof(last, &recording.challenges), "accepted without a proof");
    usize::from(accepts)
}

fn is_expensive(challenge: &[u8]) -> bool {
    let text = String::from_utf8_lossy(challenge);
    let counts = text.split(',').filter_map(|field| field.strip_prefix("i=")?.parse::<u32>().ok());
    counts.max().is_some_and(|count| (MAX_ITERATIONS + 1..=1_000_000).contains(&count))
}

fn with_credentials(tokens: &[&[u8]]) -> usize {
    // Longer values could exceed the size limit of a response.
    let text =
        |at: usize| String::from_utf8_lossy(tokens.get(at).copied().unwrap_or_default()).chars().take(200).collect();
    let [user, password, nonce]: [String; 3] = [0, 1, 2].map(text);
    if user.is_empty() {
        return 0;
    }
    let client = Box::new(DigestMd5Login::new(&user, &password, nonce));
    Recording::new(Box::new(DigestMd5::new([(user.clone(), password)])), client, &user);
    1
}

fn is_principal(text: &str) -> bool {
    let parsed = Principal::parse(text);
    if let Some(Principal { first, host, realm }) = parsed {
        let part = |separator, part: Option<&str>| part.map_or_else(String::new, |part| format!("{separator}{part}"));
        assert_eq!(format!("{first}{}{}", part('/', host), part('@', realm)), text);
    }
    let is_named = RULES.name(text).is_ok();
    assert!(!is_named || parsed.is_some());
    is_named
}

/// Returns the initial corpus: successful exchanges, optional directives, and principals for each rule.
pub fn seeds() -> Vec<Vec<u8>> {
    fn seed(mode: u8, tokens: &[impl AsRef<[u8]>]) -> Vec<u8> {
        script::build(mode, &tokens.iter().map(|token| (0, token.as_ref())).collect::<Vec<_>>())
    }
    let with_directives = [&br#"authzid="a\"b", maxbuf = 65536 ,"#[..], &DIGEST.responses[1]].concat();
    vec![
        seed(DIGEST_RESPONSES, &DIGEST.responses),
        seed(DIGEST_RESPONSES, &[Vec::new(), with_directives]),
        seed(DIGEST_CHALLENGES, &DIGEST.challenges),
        seed(SCRAM_RESPONSES, &SCRAM.responses),
        seed(SCRAM_RESPONSES, &["n,,n=a=2Cb=3D,r=x", "c=biws,r=xserver-nonce,p=AAAA"]),
        seed(SCRAM_CHALLENGES, &SCRAM.challenges),
        seed(CREDENTIALS, &["\u{e4}\"\\", "\u{4e2d}", "nonce"]),
        seed(PRINCIPALS, &["zk", "zk@REALM", "zk/zk1@REALM", "zk/x@OTHER", "abab@X", "zk/host@X", r"a\@b@REALM"]),
    ]
}
