//! SCRAM-SHA-256: both sides prove that they know a password, and neither can be made to reveal it. Servers log in to
//! each other by it.
//!
//! Source: RFC 5802, RFC 7677. Names and passwords are taken byte for byte.

use super::{Answer, Exchange, Initiator, Mechanism, constant_time_eq};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::fmt::{Debug, Formatter};
use std::sync::Arc;

/// Rounds of hashing for a password: the RFC's minimum.
const ROUNDS: u32 = 4096;
const MAX_ROUNDS: u32 = 1_000_000;
/// Header without channel binding, and without a login on behalf of another user; and its repetition in the last
/// message.
const HEADER: &str = "n,,";
const HEADER_AGAIN: &str = "biws";

type Hash = [u8; 32];

/// Keys derived from the passwords of all users.
#[derive(Clone)]
pub struct Scram(Arc<Users>);

struct Users {
    keys: BTreeMap<String, Keys>,
    /// Salts are derived from it. Unknown names get one, too, which is always the same, so that clients cannot find out
    /// which users exist.
    secret: Hash,
}

struct Keys {
    salt: Vec<u8>,
    stored: Hash,
    of_server: Hash,
}

impl Scram {
    /// `secret`: random, and known to this server alone.
    pub fn new(passwords: impl IntoIterator<Item = (String, String)>, secret: Hash) -> Scram {
        let keys = passwords.into_iter().map(|(user, password)| {
            let keys = Keys::new(&password, salt(&secret, &user));
            (user, keys)
        });
        Scram(Arc::new(Users { keys: keys.collect(), secret }))
    }
}

impl Debug for Scram {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys.keys()).finish()
    }
}

impl Keys {
    fn new(password: &str, salt: Vec<u8>) -> Keys {
        let salted = salted(password, &salt, ROUNDS);
        Keys { salt, stored: hash(&client_key(&salted)), of_server: server_key(&salted) }
    }
}

fn salt(secret: &Hash, user: &str) -> Vec<u8> {
    sum(secret, user.as_bytes())[..16].to_vec()
}

fn salted(password: &str, salt: &[u8], rounds: u32) -> Hash {
    let mut salted = Hash::default();
    pbkdf2::pbkdf2_hmac::<Sha256>(password.as_bytes(), salt, rounds, &mut salted);
    salted
}

fn client_key(salted: &Hash) -> Hash {
    sum(salted, b"Client Key")
}

fn server_key(salted: &Hash) -> Hash {
    sum(salted, b"Server Key")
}

fn hash(bytes: &[u8]) -> Hash {
    Sha256::digest(bytes).into()
}

fn sum(key: &[u8], text: &[u8]) -> Hash {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("a key of any length will do");
    mac.chain_update(text).finalize().into_bytes().into()
}

fn xor(a: &Hash, b: &Hash) -> Hash {
    std::array::from_fn(|at| a[at] ^ b[at])
}

/// Returns the fields of a message, `a=...,b=...`, which must come in this order.
fn fields<'a, const N: usize>(token: &'a [u8], names: [&str; N]) -> Result<[&'a str; N], String> {
    let text = std::str::from_utf8(token).map_err(|_| "a SCRAM message is not valid UTF-8")?;
    let mut parts = text.split(',');
    let mut fields = [""; N];
    for (field, name) in fields.iter_mut().zip(names) {
        let part = parts.next().and_then(|part| part.strip_prefix(name)).and_then(|part| part.strip_prefix('='));
        *field =
            part.ok_or_else(|| format!("a SCRAM message lacks the attribute {name:?} at the expected position"))?;
    }
    Ok(fields)
}

impl Mechanism for Scram {
    fn begin(&self, nonce: String) -> Box<dyn Exchange> {
        Box::new(Conversation { users: Arc::clone(&self.0), nonce, next: Next::First })
    }
}

struct Conversation {
    users: Arc<Users>,
    nonce: String,
    next: Next,
}

enum Next {
    First,
    /// The challenge was sent. `said`: messages of both sides so far.
    Last {
        user: String,
        nonce: String,
        said: String,
    },
    Nothing,
}

impl Debug for Conversation {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Conversation").finish_non_exhaustive()
    }
}

impl Exchange for Conversation {
    fn step(&mut self, token: &[u8]) -> Result<Answer, String> {
        match std::mem::replace(&mut self.next, Next::Nothing) {
            Next::First => self.challenge(token),
            Next::Last { user, nonce, said } => self.judge(token, user, &nonce, &said),
            Next::Nothing => Err("the SASL exchange is already complete".to_owned()),
        }
    }
}

impl Conversation {
    fn challenge(&mut self, token: &[u8]) -> Result<Answer, String> {
        let bare = token.strip_prefix(HEADER.as_bytes()).ok_or("the first SCRAM message has an unsupported header")?;
        let [name, theirs] = fields(bare, ["n", "r"])?;
        let user = name.replace("=2C", ",").replace("=3D", "=");
        let nonce = format!("{theirs}{}", self.nonce);
        let salt = match self.users.keys.get(&user) {
            Some(keys) => BASE64.encode(&keys.salt),
            None => BASE64.encode(salt(&self.users.secret, &user)),
        };
        let challenge = format!("r={nonce},s={salt},i={ROUNDS}");
        let said = format!("{},{challenge}", String::from_utf8_lossy(bare));
        self.next = Next::Last { user, nonce, said };
        Ok(Answer { token: Some(challenge.into()), principal: None })
    }

    fn judge(&self, token: &[u8], user: String, nonce: &str, said: &str) -> Result<Answer, String> {
        let [binding, given, proof] = fields(token, ["c", "r", "p"])?;
        if binding != HEADER_AGAIN || given != nonce {
            return Err("the final SCRAM message belongs to another exchange".to_owned());
        }
        let said = format!("{said},c={binding},r={given}");
        let proof = BASE64.decode(proof).ok().and_then(|proof| Hash::try_from(proof).ok());
        let keys = self.users.keys.get(&user);
        let is_right = |keys: &&Keys| {
            let key = proof.map(|proof| xor(&proof, &sum(&keys.stored, said.as_bytes())));
            key.is_some_and(|key| constant_time_eq(&hash(&key), &keys.stored))
        };
        let keys = keys.filter(is_right).ok_or_else(|| format!("wrong password, or no such user: {user:?}"))?;
        let shown = BASE64.encode(sum(&keys.of_server, said.as_bytes()));
        Ok(Answer { token: Some(format!("v={shown}").into()), principal: Some(user) })
    }
}

/// A client, or server, that logs in with a name and a password.
pub struct ScramLogin {
    user: String,
    password: String,
    nonce: String,
    /// Proof that the other side must send at the end.
    expected: Option<String>,
    begun: bool,
}

impl ScramLogin {
    /// `nonce` must be unpredictable.
    pub fn new(user: &str, password: &str, nonce: String) -> ScramLogin {
        ScramLogin { user: user.to_owned(), password: password.to_owned(), nonce, expected: None, begun: false }
    }

    fn first(&self) -> String {
        format!("n={},r={}", self.user.replace('=', "=3D").replace(',', "=2C"), self.nonce)
    }
}

impl Debug for ScramLogin {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScramLogin").field("user", &self.user).finish_non_exhaustive()
    }
}

impl Initiator for ScramLogin {
    fn answer(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        if !std::mem::replace(&mut self.begun, true) {
            return Ok(format!("{HEADER}{}", self.first()).into());
        }
        if self.expected.is_some() {
            return Err("unexpected challenge after the end of the SCRAM exchange".to_owned());
        }
        let [nonce, salt, rounds] = fields(token, ["r", "s", "i"])?;
        let salt = BASE64.decode(salt).map_err(|_| "the salt is not valid Base64")?;
        // Fewer rounds would reveal more of the password, and far more would only cost time.
        let rounds = rounds.parse().ok().filter(|rounds| (ROUNDS..=MAX_ROUNDS).contains(rounds));
        let rounds = rounds.ok_or("the SCRAM iteration count is out of range")?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err("the challenge belongs to another exchange".to_owned());
        }
        let salted = salted(&self.password, &salt, rounds);
        let key = client_key(&salted);
        let last = format!("c={HEADER_AGAIN},r={nonce}");
        let said = format!("{},{},{last}", self.first(), String::from_utf8_lossy(token));
        let proof = xor(&key, &sum(&hash(&key), said.as_bytes()));
        self.expected = Some(BASE64.encode(sum(&server_key(&salted), said.as_bytes())));
        Ok(format!("{last},p={}", BASE64.encode(proof)).into())
    }

    fn has_said_all(&self) -> bool {
        self.expected.is_some()
    }

    fn finish(&mut self, token: &[u8]) -> Result<(), String> {
        let [shown] = fields(token, ["v"])?;
        match &self.expected {
            Some(expected) if constant_time_eq(expected.as_bytes(), shown.as_bytes()) => Ok(()),
            _ => Err("the peer did not prove that it knows the password".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs an exchange with this name and password, up to the first error.
    fn log_in(name: &str, password: &str) -> Result<String, String> {
        let users =
            [("zk", "secret"), ("a,b=c", "p=,ü")].map(|(user, password)| (user.to_owned(), password.to_owned()));
        let mut server = Scram::new(users, [7; 32]).begin("server".to_owned());
        let mut client = ScramLogin::new(name, password, "client".to_owned());
        let challenge = server.step(&client.answer(b"")?)?;
        let answer = server.step(&client.answer(&challenge.token.unwrap())?)?;
        client.finish(&answer.token.unwrap())?;
        assert!(server.step(b"").is_err(), "an exchange is good for one attempt");
        Ok(answer.principal.unwrap())
    }

    #[test]
    fn only_the_correct_password_authenticates() {
        assert_eq!(log_in("zk", "secret").as_deref(), Ok("zk"));
        assert_eq!(log_in("a,b=c", "p=,ü").as_deref(), Ok("a,b=c"));
        for (name, password) in [("zk", "guess"), ("zk", ""), ("ZK", "secret"), ("", "")] {
            assert_eq!(log_in(name, password), Err(format!("wrong password, or no such user: {name:?}")));
        }
    }

    /// Example exchange of RFC 7677.
    #[test]
    fn exchange_matches_the_rfc_7677_example() {
        let nonce = "rOprNGfwEbeRWgbNEkqO";
        let mut client = ScramLogin::new("user", "pencil", nonce.to_owned());
        assert_eq!(client.answer(b"").unwrap(), format!("n,,n=user,r={nonce}").into_bytes());
        let theirs = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let challenge = format!("r={nonce}{theirs},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let last = format!("c=biws,r={nonce}{theirs},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(client.answer(challenge.as_bytes()).unwrap(), last.clone().into_bytes());
        assert_eq!(client.finish(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(()));

        let keys = Keys::new("pencil", BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap());
        let users = Users { keys: [("user".to_owned(), keys)].into(), secret: [0; 32] };
        let mut server = Scram(Arc::new(users)).begin(theirs.to_owned());
        let first = server.step(format!("n,,n=user,r={nonce}").as_bytes()).unwrap();
        assert_eq!(first.token.unwrap(), challenge.into_bytes());
        assert_eq!(server.step(last.as_bytes()).unwrap().principal.as_deref(), Some("user"));
    }

    #[test]
    fn replayed_and_malformed_messages_are_rejected_by_both_sides() {
        let users = || Scram::new([("zk".to_owned(), "secret".to_owned())], [7; 32]);
        let mut client = ScramLogin::new("zk", "secret", "client".to_owned());
        let mut first = users().begin("one".to_owned());
        let challenge = first.step(&client.answer(b"").unwrap()).unwrap().token.unwrap();
        let last = client.answer(&challenge).unwrap();
        let mut second = users().begin("two".to_owned());
        second.step(b"n,,n=zk,r=client").unwrap();
        assert!(second.step(&last).unwrap_err().contains("another exchange"), "a replayed answer");
        assert!(
            client.finish(b"v=AAAA").is_err() && client.finish(b"").is_err(),
            "somebody else in the server's place"
        );
        let mut client = ScramLogin::new("zk", "secret", "client".to_owned());
        client.answer(b"").unwrap();
        for wrong in
            ["", "r=client,s=AAAA,i=4096", "r=other1,s=AAAA,i=4096", "r=client1,s=AAAA,i=1", "r=client1,s=?,i=4096"]
        {
            assert!(client.answer(wrong.as_bytes()).is_err(), "{wrong}");
        }
        for wrong in ["", "y,,n=zk,r=x", "n,,r=x", "n,,n=zk", "\u{0}"] {
            assert!(users().begin("one".to_owned()).step(wrong.as_bytes()).is_err(), "{wrong:?}");
        }
    }
}
