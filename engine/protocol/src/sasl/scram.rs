//! SCRAM-SHA-256: both sides prove that they know a password, and neither sends it. A recorded exchange still allows
//! offline guessing. Servers use it to authenticate each other.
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

/// PBKDF2 iterations for a password, which is the RFC's minimum.
const ITERATIONS: u32 = 4096;
/// Most iterations that a challenge may demand of the initiator.
const MAX_ITERATIONS: u32 = 1_000_000;
const SALT_BYTES: usize = 16;
/// The header for no channel binding and no authorization identity. The client's final message repeats it in Base64.
const GS2_HEADER: &str = "n,,";
const GS2_HEADER_BASE64: &str = "biws";

type Hash = [u8; 32];

/// Keys derived from the passwords of all users.
#[derive(Clone)]
pub struct Scram(Arc<Users>);

struct Users {
    keys: BTreeMap<String, Keys>,
    /// Salts are derived from it. Unknown users get a stable salt too, so that clients cannot find out which users
    /// exist.
    secret: Hash,
}

struct Keys {
    salt: Vec<u8>,
    stored_key: Hash,
    server_key: Hash,
}

impl Scram {
    /// Derives the keys from pairs of user and password. `secret` must be random, and known only to this server.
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
        let salted = salted_password(password, &salt, ITERATIONS);
        Keys { salt, stored_key: sha256(&client_key(&salted)), server_key: server_key(&salted) }
    }
}

fn salt(secret: &Hash, user: &str) -> Vec<u8> {
    hmac_sha256(secret, user.as_bytes())[..SALT_BYTES].to_vec()
}

fn salted_password(password: &str, salt: &[u8], iterations: u32) -> Hash {
    let mut salted = Hash::default();
    pbkdf2::pbkdf2_hmac::<Sha256>(password.as_bytes(), salt, iterations, &mut salted);
    salted
}

fn client_key(salted: &Hash) -> Hash {
    hmac_sha256(salted, b"Client Key")
}

fn server_key(salted: &Hash) -> Hash {
    hmac_sha256(salted, b"Server Key")
}

fn sha256(bytes: &[u8]) -> Hash {
    Sha256::digest(bytes).into()
}

fn hmac_sha256(key: &[u8], text: &[u8]) -> Hash {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    mac.chain_update(text).finalize().into_bytes().into()
}

fn xor(a: &Hash, b: &Hash) -> Hash {
    std::array::from_fn(|at| a[at] ^ b[at])
}

/// Returns the fields of a message, `a=...,b=...`, which must come in this order.
fn parse_fields<'a, const N: usize>(token: &'a [u8], names: [&str; N]) -> Result<[&'a str; N], String> {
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
        Box::new(ServerExchange { users: Arc::clone(&self.0), nonce, state: State::AwaitingClientFirst })
    }
}

struct ServerExchange {
    users: Arc<Users>,
    nonce: String,
    state: State,
}

enum State {
    AwaitingClientFirst,
    /// The challenge was sent. `auth_message` has the messages of both sides so far, which the proofs sign.
    AwaitingClientFinal {
        user: String,
        nonce: String,
        auth_message: String,
    },
    Finished,
}

impl Debug for ServerExchange {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ServerExchange").finish_non_exhaustive()
    }
}

impl Exchange for ServerExchange {
    fn step(&mut self, token: &[u8]) -> Result<Answer, String> {
        match std::mem::replace(&mut self.state, State::Finished) {
            State::AwaitingClientFirst => self.challenge(token),
            State::AwaitingClientFinal { user, nonce, auth_message } => {
                self.verify_proof(token, user, &nonce, &auth_message)
            }
            State::Finished => Err("the SASL exchange is already complete".to_owned()),
        }
    }
}

impl ServerExchange {
    fn challenge(&mut self, token: &[u8]) -> Result<Answer, String> {
        let bare =
            token.strip_prefix(GS2_HEADER.as_bytes()).ok_or("the first SCRAM message has an unsupported header")?;
        let [name, peer_nonce] = parse_fields(bare, ["n", "r"])?;
        let user = name.replace("=2C", ",").replace("=3D", "=");
        let nonce = format!("{peer_nonce}{}", self.nonce);
        let salt = match self.users.keys.get(&user) {
            Some(keys) => BASE64.encode(&keys.salt),
            None => BASE64.encode(salt(&self.users.secret, &user)),
        };
        let challenge = format!("r={nonce},s={salt},i={ITERATIONS}");
        let auth_message = format!("{},{challenge}", String::from_utf8_lossy(bare));
        self.state = State::AwaitingClientFinal { user, nonce, auth_message };
        Ok(Answer { token: Some(challenge.into()), principal: None })
    }

    fn verify_proof(&self, token: &[u8], user: String, nonce: &str, auth_message: &str) -> Result<Answer, String> {
        let [binding, echoed_nonce, proof] = parse_fields(token, ["c", "r", "p"])?;
        if binding != GS2_HEADER_BASE64 || echoed_nonce != nonce {
            return Err("the final SCRAM message belongs to another exchange".to_owned());
        }
        let auth_message = format!("{auth_message},c={binding},r={echoed_nonce}");
        // A malformed proof gets the same error as a wrong one.
        let proof = BASE64.decode(proof).ok().and_then(|proof| Hash::try_from(proof).ok());
        let keys = self.users.keys.get(&user);
        let is_valid = |keys: &&Keys| {
            let key = proof.map(|proof| xor(&proof, &hmac_sha256(&keys.stored_key, auth_message.as_bytes())));
            key.is_some_and(|key| constant_time_eq(&sha256(&key), &keys.stored_key))
        };
        let keys = keys.filter(is_valid).ok_or_else(|| format!("wrong password, or no such user: {user:?}"))?;
        let server_signature = BASE64.encode(hmac_sha256(&keys.server_key, auth_message.as_bytes()));
        Ok(Answer { token: Some(format!("v={server_signature}").into()), principal: Some(user) })
    }
}

/// A client, or server, that authenticates with a name and a password.
pub struct ScramLogin {
    user: String,
    password: String,
    nonce: String,
    /// Proof that the other side must send at the end.
    server_proof: Option<String>,
    /// The initial response was produced.
    is_started: bool,
}

impl ScramLogin {
    /// `nonce` must be unpredictable.
    pub fn new(user: &str, password: &str, nonce: String) -> ScramLogin {
        ScramLogin {
            user: user.to_owned(),
            password: password.to_owned(),
            nonce,
            server_proof: None,
            is_started: false,
        }
    }

    fn client_first_bare(&self) -> String {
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
        if !std::mem::replace(&mut self.is_started, true) {
            return Ok(format!("{GS2_HEADER}{}", self.client_first_bare()).into());
        }
        if self.server_proof.is_some() {
            return Err("unexpected challenge after the end of the SCRAM exchange".to_owned());
        }
        let [nonce, salt, iterations] = parse_fields(token, ["r", "s", "i"])?;
        let salt = BASE64.decode(salt).map_err(|_| "the salt is not valid Base64")?;
        // Fewer iterations would make the password easier to guess from the proof, and far more would waste CPU time.
        let iterations =
            iterations.parse().ok().filter(|iterations| (ITERATIONS..=MAX_ITERATIONS).contains(iterations));
        let iterations = iterations.ok_or("the SCRAM iteration count is out of range")?;
        if !nonce.starts_with(&self.nonce) || nonce.len() == self.nonce.len() {
            return Err("the challenge belongs to another exchange".to_owned());
        }
        let salted = salted_password(&self.password, &salt, iterations);
        let key = client_key(&salted);
        let client_final = format!("c={GS2_HEADER_BASE64},r={nonce}");
        let auth_message = format!("{},{},{client_final}", self.client_first_bare(), String::from_utf8_lossy(token));
        let proof = xor(&key, &hmac_sha256(&sha256(&key), auth_message.as_bytes()));
        self.server_proof = Some(BASE64.encode(hmac_sha256(&server_key(&salted), auth_message.as_bytes())));
        Ok(format!("{client_final},p={}", BASE64.encode(proof)).into())
    }

    fn has_said_all(&self) -> bool {
        self.server_proof.is_some()
    }

    fn finish(&mut self, token: &[u8]) -> Result<(), String> {
        let [server_signature] = parse_fields(token, ["v"])?;
        match &self.server_proof {
            Some(expected) if constant_time_eq(expected.as_bytes(), server_signature.as_bytes()) => Ok(()),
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
        let peer_nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let challenge = format!("r={nonce}{peer_nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let client_final = format!("c=biws,r={nonce}{peer_nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
        assert_eq!(client.answer(challenge.as_bytes()).unwrap(), client_final.clone().into_bytes());
        assert_eq!(client.finish(b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="), Ok(()));

        let keys = Keys::new("pencil", BASE64.decode("W22ZaJ0SNY7soEsUEjb6gQ==").unwrap());
        let users = Users { keys: [("user".to_owned(), keys)].into(), secret: [0; 32] };
        let mut server = Scram(Arc::new(users)).begin(peer_nonce.to_owned());
        let first = server.step(format!("n,,n=user,r={nonce}").as_bytes()).unwrap();
        assert_eq!(first.token.unwrap(), challenge.into_bytes());
        assert_eq!(server.step(client_final.as_bytes()).unwrap().principal.as_deref(), Some("user"));
    }

    #[test]
    fn replayed_and_malformed_messages_are_rejected_by_both_sides() {
        let users = || Scram::new([("zk".to_owned(), "secret".to_owned())], [7; 32]);
        let mut client = ScramLogin::new("zk", "secret", "client".to_owned());
        let mut first = users().begin("one".to_owned());
        let challenge = first.step(&client.answer(b"").unwrap()).unwrap().token.unwrap();
        let client_final = client.answer(&challenge).unwrap();
        let mut second = users().begin("two".to_owned());
        second.step(b"n,,n=zk,r=client").unwrap();
        assert!(second.step(&client_final).unwrap_err().contains("another exchange"), "a replayed answer");
        assert!(client.finish(b"v=AAAA").is_err() && client.finish(b"").is_err(), "an impostor has no valid signature");
        let mut client = ScramLogin::new("zk", "secret", "client".to_owned());
        client.answer(b"").unwrap();
        for invalid in
            ["", "r=client,s=AAAA,i=4096", "r=other1,s=AAAA,i=4096", "r=client1,s=AAAA,i=1", "r=client1,s=?,i=4096"]
        {
            assert!(client.answer(invalid.as_bytes()).is_err(), "{invalid}");
        }
        for invalid in ["", "y,,n=zk,r=x", "n,,r=x", "n,,n=zk", "\u{0}"] {
            assert!(users().begin("one".to_owned()).step(invalid.as_bytes()).is_err(), "{invalid:?}");
        }
    }
}
