//! DIGEST-MD5: both sides know a password, and neither sends it. Against eavesdroppers a weak password is protected no
//! better than by MD5, and the traffic that follows is neither encrypted nor authenticated. Use TLS for that.
//!
//! Source: RFC 2831, as Java's server implements it: one realm, only `qop=auth`, one authentication for each exchange.

use super::{Answer, Exchange, Initiator, Mechanism, constant_time_eq};
use md5::{Digest as _, Md5};
use std::collections::BTreeMap;
use std::fmt::{Debug, Formatter, Write as _};
use std::sync::Arc;

const REALM: &str = "zk-sasl-md5";
const SERVICE: &str = "zookeeper/zk-sasl-md5";
const PEER_SERVICE: &str = "zookeeper-quorum/zk-quorum-sasl-md5";
/// A nonce is used once, so its count is always 1.
const FIRST_NONCE_COUNT: &str = "00000001";
/// Longest token of either side. The value is Java's limit for responses.
const MAX_TOKEN_BYTES: usize = 4096;

/// Passwords by user.
#[derive(Clone, Default)]
pub struct DigestMd5(Arc<BTreeMap<String, String>>);

impl DigestMd5 {
    /// Takes pairs of user and password.
    pub fn new(passwords: impl IntoIterator<Item = (String, String)>) -> DigestMd5 {
        DigestMd5(Arc::new(passwords.into_iter().collect()))
    }
}

impl Debug for DigestMd5 {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Mechanism for DigestMd5 {
    fn begin(&self, nonce: String) -> Box<dyn Exchange> {
        Box::new(ServerExchange { passwords: self.clone(), nonce, state: State::Initial })
    }

    fn accepts(&self, user: &str, password: &str) -> bool {
        !user.is_empty()
            && self.0.get(user).is_some_and(|stored| constant_time_eq(stored.as_bytes(), password.as_bytes()))
    }
}

#[derive(Debug)]
struct ServerExchange {
    passwords: DigestMd5,
    nonce: String,
    state: State,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Initial,
    AwaitingResponse,
    /// A nonce is good for one attempt.
    Finished,
}

impl Exchange for ServerExchange {
    fn step(&mut self, token: &[u8]) -> Result<Answer, String> {
        match std::mem::replace(&mut self.state, State::Finished) {
            // The first token is ignored: the server begins.
            State::Initial => {
                self.state = State::AwaitingResponse;
                let challenge = format!("realm=\"{REALM}\",nonce=\"{}\",charset=utf-8,algorithm=md5-sess", self.nonce);
                Ok(Answer { token: Some(challenge.into()), principal: None })
            }
            State::AwaitingResponse => self.verify_response(token),
            State::Finished => Err("the SASL exchange is already complete".into()),
        }
    }
}

impl ServerExchange {
    fn verify_response(&self, token: &[u8]) -> Result<Answer, String> {
        let response = Directives::parse("response", token)?;
        response.check(&self.nonce)?;
        let user = response.text("username")?;
        // An unknown user takes as long as a wrong password, and gets the same error.
        let password = if user.is_empty() { None } else { self.passwords.0.get(&user) };
        let proofs = response.proofs(&user, password.map_or("", String::as_str))?;
        let is_valid = constant_time_eq(proofs.client.as_bytes(), response.required("response")?);
        if !is_valid || password.is_none() {
            return Err(format!("wrong password, or no such user: {user:?}"));
        }
        Ok(Answer { token: Some(format!("rspauth={}", proofs.server).into()), principal: Some(user) })
    }
}

/// A client that authenticates with a name and a password.
pub struct DigestMd5Login {
    user: String,
    password: String,
    nonce: String,
    service: &'static str,
    /// The initial response was produced.
    is_started: bool,
    /// Proof that the server must send at the end.
    server_proof: Option<String>,
}

impl DigestMd5Login {
    /// `nonce` must be unpredictable.
    pub fn new(user: &str, password: &str, nonce: String) -> DigestMd5Login {
        let (user, password) = (user.to_owned(), password.to_owned());
        DigestMd5Login { user, password, nonce, service: SERVICE, is_started: false, server_proof: None }
    }

    /// Authenticates to a ZooKeeper server as its peer, and not as a client. `DigestMd5` rejects that service name.
    pub fn between_servers(self) -> DigestMd5Login {
        DigestMd5Login { service: PEER_SERVICE, ..self }
    }
}

impl Debug for DigestMd5Login {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("DigestMd5Login").field("user", &self.user).finish_non_exhaustive()
    }
}

impl Initiator for DigestMd5Login {
    fn answer(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        if !std::mem::replace(&mut self.is_started, true) {
            // The server sends the first challenge.
            return Ok(Vec::new());
        }
        let challenge = Directives::parse("server's challenge", token)?;
        let (nonce, realm) = (challenge.required("nonce")?, challenge.get("realm").unwrap_or_default());
        let quoted = [
            ("username", self.user.as_bytes()),
            ("realm", realm),
            ("nonce", nonce),
            ("cnonce", self.nonce.as_bytes()),
            ("digest-uri", self.service.as_bytes()),
        ];
        let unquoted = [("charset", "utf-8"), ("nc", FIRST_NONCE_COUNT), ("qop", "auth")];
        let directives = quoted.iter().map(|(name, value)| ((*name).to_owned(), value.to_vec()));
        let directives =
            directives.chain(unquoted.iter().map(|(name, value)| ((*name).to_owned(), value.as_bytes().to_vec())));
        let proofs =
            Directives { message_name: "response", values: directives.collect() }.proofs(&self.user, &self.password)?;
        let mut response = Vec::new();
        for (name, value) in quoted {
            push_quoted_directive(&mut response, name, value);
        }
        let unquoted_text = unquoted.map(|(name, value)| format!("{name}={value},")).concat();
        response.extend_from_slice(format!("{unquoted_text}response={}", proofs.client).as_bytes());
        self.server_proof = Some(proofs.server);
        Ok(response)
    }

    fn has_said_all(&self) -> bool {
        self.server_proof.is_some()
    }

    fn finish(&mut self, token: &[u8]) -> Result<(), String> {
        let directives = Directives::parse("server's last token", token)?;
        match &self.server_proof {
            Some(expected) if constant_time_eq(expected.as_bytes(), directives.required("rspauth")?) => Ok(()),
            _ => Err("the server did not prove that it knows the password".to_owned()),
        }
    }
}

/// Directives of a client's response, or of a server's challenge.
struct Directives {
    /// Name of the SASL message, for error texts.
    message_name: &'static str,
    values: BTreeMap<String, Vec<u8>>,
}

/// Proof of each side that it knows the password.
struct Proofs {
    client: String,
    server: String,
}

impl Directives {
    fn parse(message_name: &'static str, token: &[u8]) -> Result<Directives, String> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(format!("the {message_name} has {} bytes, more than {MAX_TOKEN_BYTES}", token.len()));
        }
        let mut directives = BTreeMap::new();
        let mut rest = skip_separators(token);
        while !rest.is_empty() {
            let (name, value, remainder) = parse_directive(rest)
                .ok_or_else(|| format!("the {message_name} is not a valid list of DIGEST-MD5 directives"))?;
            if directives.insert(name.to_ascii_lowercase(), value).is_some() {
                return Err(format!("the {message_name} has a duplicate directive {name:?}"));
            }
            rest = skip_separators(remainder);
        }
        Ok(Directives { message_name, values: directives })
    }

    fn get(&self, name: &str) -> Option<&[u8]> {
        self.values.get(name).map(Vec::as_slice)
    }

    fn required(&self, name: &str) -> Result<&[u8], String> {
        self.get(name).ok_or_else(|| format!("the {} has no {name}", self.message_name))
    }

    /// Returns the directive as text, in the encoding that the client states. A missing directive is empty.
    fn text(&self, name: &str) -> Result<String, String> {
        let bytes = self.get(name).unwrap_or_default();
        if self.get("charset").is_none() {
            return Ok(bytes.iter().map(|byte| char::from(*byte)).collect());
        }
        String::from_utf8(bytes.to_vec()).map_err(|_| format!("the response's {name} is not UTF-8"))
    }

    /// Returns an error if the response does not match this challenge.
    fn check(&self, nonce: &str) -> Result<(), String> {
        let equals =
            |name: &str, value: &str| self.get(name).is_some_and(|given| given.eq_ignore_ascii_case(value.as_bytes()));
        let equals_if_present = |name: &str, value: &str| self.get(name).is_none() || equals(name, value);
        let checks = [
            ("charset", equals_if_present("charset", "utf-8")),
            ("realm", self.get("realm") == Some(REALM.as_bytes())),
            ("nonce", self.get("nonce") == Some(nonce.as_bytes())),
            ("nc", equals("nc", FIRST_NONCE_COUNT)),
            ("qop", equals_if_present("qop", "auth")),
            ("digest-uri", equals("digest-uri", SERVICE)),
        ];
        match checks.into_iter().find(|(_, valid)| !valid) {
            Some((name, _)) => Err(format!("the response has an unexpected value for {name}")),
            None => Ok(()),
        }
    }

    /// Computes `response` and `rspauth` (RFC 2831, sections 2.1.2.1 and 2.1.3).
    fn proofs(&self, user: &str, password: &str) -> Result<Proofs, String> {
        let (nonce, cnonce) = (self.required("nonce")?, self.required("cnonce")?);
        let realm = self.text("realm")?;
        let secret =
            Md5::digest([&encode_for_hash(user)[..], &encode_for_hash(&realm), &encode_for_hash(password)].join(&b':'));
        let mut a1 = [&secret[..], nonce, cnonce].join(&b':');
        if let Some(authzid) = self.get("authzid").filter(|id| !id.is_empty()) {
            a1.push(b':');
            a1.extend_from_slice(authzid);
        }
        let a1_hash = md5_hex(&a1);
        let uri = self.required("digest-uri")?;
        let proof = |method: &[u8]| {
            let a2_hash = md5_hex(&[method, uri].join(&b':'));
            md5_hex(
                &[a1_hash.as_bytes(), nonce, self.get("nc").unwrap_or_default(), cnonce, b"auth", a2_hash.as_bytes()]
                    .join(&b':'),
            )
        };
        Ok(Proofs { client: proof(b"AUTHENTICATE"), server: proof(b"") })
    }
}

/// Text is hashed as ISO 8859-1 if that has all of its characters, and as UTF-8 otherwise.
fn encode_for_hash(text: &str) -> Vec<u8> {
    text.chars().map(|character| u8::try_from(character).ok()).collect::<Option<_>>().unwrap_or_else(|| text.into())
}

/// Returns the MD5 hash in hexadecimal digits.
fn md5_hex(bytes: &[u8]) -> String {
    Md5::digest(bytes).iter().fold(String::with_capacity(32), |mut digits, byte| {
        write!(digits, "{byte:02x}").expect("writing to a String cannot fail");
        digits
    })
}

/// Appends `name="value",`, with quotes and backslashes in the value escaped.
fn push_quoted_directive(response: &mut Vec<u8>, name: &str, value: &[u8]) {
    response.extend_from_slice(name.as_bytes());
    response.extend_from_slice(b"=\"");
    for byte in value {
        if matches!(byte, b'"' | b'\\') {
            response.push(b'\\');
        }
        response.push(*byte);
    }
    response.extend_from_slice(b"\",");
}

fn skip_separators(rest: &[u8]) -> &[u8] {
    let end = rest.iter().position(|byte| *byte != b',' && !byte.is_ascii_whitespace());
    &rest[end.unwrap_or(rest.len())..]
}

/// Returns name and value of the first directive, and the bytes after it.
fn parse_directive(rest: &[u8]) -> Option<(&str, Vec<u8>, &[u8])> {
    let equals = rest.iter().position(|byte| *byte == b'=')?;
    let name = std::str::from_utf8(&rest[..equals]).ok()?.trim();
    let value = rest[equals + 1..].trim_ascii_start();
    if name.is_empty() {
        return None;
    }
    let Some(quoted) = value.strip_prefix(b"\"") else {
        let end = value.iter().position(|byte| *byte == b',').unwrap_or(value.len());
        return Some((name, value[..end].trim_ascii_end().into(), &value[end..]));
    };
    let (mut unquoted, mut bytes) = (Vec::new(), quoted.iter().enumerate());
    while let Some((at, byte)) = bytes.next() {
        match byte {
            b'"' => return Some((name, unquoted, &quoted[at + 1..])),
            b'\\' => unquoted.push(*bytes.next()?.1),
            _ => unquoted.push(*byte),
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users() -> DigestMd5 {
        let users = [("app", "secret"), ("jürgen", "pässword"), ("アプリ", "秘密"), ("", "empty")];
        DigestMd5::new(users.map(|(user, password)| (user.to_owned(), password.to_owned())))
    }

    /// Returns an exchange whose challenge was sent.
    fn challenged() -> Box<dyn Exchange> {
        let mut exchange = users().begin("N0nce".to_owned());
        let answer = exchange.step(b"").unwrap();
        assert_eq!(answer.token.unwrap(), br#"realm="zk-sasl-md5",nonce="N0nce",charset=utf-8,algorithm=md5-sess"#);
        assert_eq!(answer.principal, None);
        exchange
    }

    fn response(user: &str, proof: &str) -> String {
        format!(
            "charset=utf-8,username=\"{user}\",realm=\"zk-sasl-md5\",nonce=\"N0nce\",nc=00000001,cnonce=\"c\",\
             digest-uri=\"zookeeper/zk-sasl-md5\",maxbuf=65536,response={proof},qop=auth"
        )
    }

    const APP_PROOF: &str = "19c9414349831bea2f256e08549ad351";

    /// Another program computed the proofs, from the RFC's formulas.
    #[test]
    fn correct_password_authenticates_and_gets_rspauth() {
        let cases = [
            ("app", APP_PROOF, "850a13b88751a306003d052eb6392e70"),
            ("jürgen", "0de9955c9c660c9f5ad4712a0a7cbb1e", "7c74e8d94f263d32d609314467a21dc5"),
            ("アプリ", "8d73b0c6fdfcff56bef0142928a9e7a2", "768ed15e9b88f9a8d49737cb2d24c316"),
        ];
        for (user, proof, server) in cases {
            let answer = challenged().step(response(user, proof).as_bytes()).unwrap();
            assert_eq!(answer.principal.as_deref(), Some(user));
            assert_eq!(answer.token.unwrap(), format!("rspauth={server}").into_bytes());
        }
        // A client can ask for another identity, but keeps its own.
        let other = response("app", "cb79ea34dcb498d6b4d145270942431a") + ",authzid=\"other\"";
        assert_eq!(challenged().step(other.as_bytes()).unwrap().principal.as_deref(), Some("app"));
    }

    #[test]
    fn client_and_server_complete_an_exchange() {
        let log_in = |user: &str, password: &str| {
            let users =
                DigestMd5::new([(r#"o"d\d"#, "x"), ("アプリ", "秘密")].map(|(u, p)| (u.to_owned(), p.to_owned())));
            let (mut server, mut client) =
                (users.begin("N0nce".to_owned()), DigestMd5Login::new(user, password, "c".to_owned()));
            let challenge = server.step(&client.answer(b"")?)?.token.unwrap();
            assert!(!client.has_said_all());
            let answer = server.step(&client.answer(&challenge)?)?;
            assert!(client.has_said_all() && client.finish(b"rspauth=00").is_err());
            client.finish(&answer.token.unwrap())?;
            Ok::<_, String>(answer.principal.unwrap())
        };
        assert_eq!(log_in(r#"o"d\d"#, "x").as_deref(), Ok(r#"o"d\d"#));
        assert_eq!(log_in("アプリ", "秘密").as_deref(), Ok("アプリ"));
        assert!(log_in("アプリ", "x").unwrap_err().contains("wrong password"));
    }

    #[test]
    fn wrong_credentials_and_malformed_responses_are_rejected() {
        let valid = response("app", APP_PROOF);
        let wrong = |changed: String| challenged().step(changed.as_bytes()).unwrap_err();
        assert_eq!(wrong(response("app", &APP_PROOF.replace('1', "2"))), "wrong password, or no such user: \"app\"");
        assert_eq!(wrong(response("nobody", APP_PROOF)), "wrong password, or no such user: \"nobody\"");
        assert!(wrong(response("", APP_PROOF)).contains("no such user"));
        for (from, to, name) in [
            ("N0nce", "Other", "nonce"),
            ("realm=\"zk-sasl-md5\"", "realm=\"other\"", "realm"),
            ("realm=\"zk-sasl-md5\",", "", "realm"),
            ("nc=00000001", "nc=00000002", "nc"),
            ("qop=auth", "qop=auth-conf", "qop"),
            ("zookeeper/zk-sasl-md5", "imap/zk-sasl-md5", "digest-uri"),
            ("utf-8", "utf-7", "charset"),
        ] {
            assert_eq!(wrong(valid.replace(from, to)), format!("the response has an unexpected value for {name}"));
        }
        assert_eq!(wrong(valid.clone() + ",nonce=\"N0nce\""), "the response has a duplicate directive \"nonce\"");
        assert_eq!(wrong(valid.replace("cnonce=\"c\",", "")), "the response has no cnonce");
        assert_eq!(wrong(valid.replace(&format!(",response={APP_PROOF}"), "")), "the response has no response");
        for text in ["", "username", "username=\"app", "=x", "\u{0}"] {
            assert!(challenged().step(text.as_bytes()).is_err(), "{text:?}");
        }
        assert!(wrong("x".repeat(5000)).contains("5000 bytes"));
    }

    #[test]
    fn exchange_allows_only_one_attempt() {
        let valid = response("app", APP_PROOF);
        let mut exchange = challenged();
        exchange.step(valid.as_bytes()).unwrap();
        assert_eq!(
            exchange.step(valid.as_bytes()),
            Err("the SASL exchange is already complete".into()),
            "a response counts once"
        );
        let mut exchange = challenged();
        exchange.step(b"username=\"app\"").unwrap_err();
        assert_eq!(
            exchange.step(valid.as_bytes()),
            Err("the SASL exchange is already complete".into()),
            "there is no second guess"
        );
        let mut exchange = users().begin("N0nce".to_owned());
        assert_eq!(exchange.step(valid.as_bytes()).unwrap().principal, None, "a response comes after the challenge");
        assert!(exchange.step(b"").is_err());
    }

    #[test]
    fn passwords_are_not_shown() {
        let exchange = challenged();
        assert!(!format!("{exchange:?}").contains("secret"));
    }

    #[test]
    fn malformed_challenge_is_attributed_to_the_server() {
        let mut client = DigestMd5Login::new("app", "secret", "c".to_owned());
        client.answer(b"").unwrap();
        assert_eq!(client.answer(b"realm=r").unwrap_err(), "the server's challenge has no nonce");
    }
}
