//! A certificate chain from a peer that has not authenticated, through `net/certificates/src/normalize.rs` and path
//! validation.
//!
//! The options select the role and the trusted root. Each step is a certificate, the leaf first. A mutated signature
//! would end most inputs early, so a step may be only the signed part, and its action selects the key that signs it.
//!
//! Besides a panic, these are failures: a chain is accepted although the root's key has signed nothing in it, or a leaf
//! is accepted for a host that the root's name constraints exclude.

use crate::pki::{self, Cert, Key, Role, dns, oid, seq};
use crate::script;
use ringkeeper_net::{Trust, verify_hosts};
use std::sync::Arc;

/// Actions. A step with any other is a whole certificate.
const SIGNED_BY_ROOT: u8 = 0;
const SIGNED_BY_INTERMEDIATE: u8 = 1;
const SIGNED_BY_PEER: u8 = 2;
const UNSIGNED: u8 = 3;

const ROLES: [Role; 3] = [Role::Server, Role::Client, Role::Application];
/// Option: the root may only issue certificates for names below [`DOMAIN`].
const CONSTRAINED: u8 = 0x80;
const DOMAIN: &str = "example.com";
const HOST: &str = "zk.example.com";
const OTHER_HOST: &str = "zk.example.org";

/// The authorities. Their keys are fixed, so that a corpus stays valid.
struct Authorities {
    /// By action.
    keys: [Key; 3],
    root: Cert,
    trust: Arc<Trust>,
    constrained_trust: Arc<Trust>,
}

thread_local!(static AUTHORITIES: Authorities = Authorities::new());

impl Authorities {
    fn new() -> Authorities {
        let keys = [SIGNED_BY_ROOT, SIGNED_BY_INTERMEDIATE, SIGNED_BY_PEER].map(fixed_key);
        let root = Cert { key: keys[0].clone(), ..Cert::ca("root") };
        let [trust, constrained_trust] =
            [root.clone(), root.clone().permitting(&dns(DOMAIN))].map(|root| pki::trust(&[root.self_signed()], None));
        Authorities { keys, root, trust, constrained_trust }
    }
}

fn fixed_key(number: u8) -> Key {
    let pkcs8 = seq(&[&[2, 1, 0], &seq(&[&oid("1.3.101.112")]), &pki::der(4, &[&pki::der(4, &[&[number; 32]])])]);
    Key::of_ed25519(pkcs8.try_into().expect("any 32 bytes are an Ed25519 key"))
}

/// Validates a chain. Returns 1 if it is accepted.
pub fn run(input: &[u8]) -> usize {
    let (options, steps) = script::parse(input);
    AUTHORITIES.with(|authorities| {
        let certificate = |(action, data): &(u8, &[u8])| {
            let signed = authorities.keys.get(usize::from(*action)).map(|key| key.signed(data, &[]));
            Cert { der: signed.unwrap_or_else(|| data.to_vec()), ..authorities.root.clone() }
        };
        let chain: Vec<Cert> = steps.iter().map(certificate).collect();
        let Some((leaf, sent)) = chain.split_first() else { return 0 };
        let (role, is_constrained) = (ROLES[usize::from(options & !CONSTRAINED) % 3], options & CONSTRAINED != 0);
        let trust = if is_constrained { &authorities.constrained_trust } else { &authorities.trust };
        let is_for_other_host = verify_hosts(&leaf.der[..].into(), &[OTHER_HOST.to_owned()]).is_ok();
        if pki::verdict(trust, role, leaf, sent).is_err() {
            return 0;
        }
        assert!(steps.iter().any(|(action, _)| *action == SIGNED_BY_ROOT), "accepted without the root's signature");
        // An application's certificate is never matched with a host name.
        assert!(!(is_constrained && is_for_other_host) || role == Role::Application, "accepted for an excluded host");
        1
    })
}

/// Returns chains of the kinds that private CAs issue, and some that must be rejected.
pub fn seeds() -> Vec<Vec<u8>> {
    let chains = AUTHORITIES.with(chains);
    let inputs = chains.iter().flat_map(|chain| {
        let steps: Vec<(u8, &[u8])> = chain.iter().map(|(action, data)| (*action, &data[..])).collect();
        [0, 1, 2, CONSTRAINED, CONSTRAINED | 1, CONSTRAINED | 2].map(|options| script::build(options, &steps))
    });
    inputs.collect()
}

fn chains(authorities: &Authorities) -> Vec<Vec<(u8, Vec<u8>)>> {
    let Authorities { keys: [_, intermediate_key, peer_key], root, .. } = authorities;
    let bare = |host: &str| Cert { key: peer_key.clone(), ..Cert::new(host) };
    let leaf = |host: &str| bare(host).names(&[&dns(host)]).purposes(&[pki::SERVER_AUTH, pki::CLIENT_AUTH]);
    let ca = Cert { key: intermediate_key.clone(), ..Cert::ca("intermediate") };
    let under_root = |leaf: Cert| vec![(SIGNED_BY_ROOT, signed_part(leaf.by(root)))];
    let through =
        |ca: Cert, leaf: Cert| [vec![(SIGNED_BY_INTERMEDIATE, signed_part(leaf.by(&ca)))], under_root(ca)].concat();
    let with_policy = |one: Cert| one.with("2.5.29.32", true, &seq(&[&seq(&[&oid("1.2.3.4")])]));
    let requires_policy = with_policy(ca.clone()).with("2.5.29.36", true, &seq(&[&[0x80, 1, 0]]));
    let maps_policy = requires_policy.with("2.5.29.33", true, &seq(&[&seq(&[&oid("1.2.3.4"), &oid("1.2.3.4")])]));
    let organization = pki::der(0xa4, &[&seq(&[&pki::organization("Example")])]);
    let other_names = [dns(HOST), pki::uri("spiffe://example.com/zk"), pki::der(0x87, &[&[10, 0, 0, 1]])].concat();
    let impostor = Cert { key: peer_key.clone(), ..root.clone() };
    vec![
        under_root(leaf(HOST)),
        under_root(Cert { is_v1: true, ..bare(HOST) }),
        under_root(leaf(OTHER_HOST)),
        under_root(bare(OTHER_HOST)),
        through(ca.clone().permitting(&organization), leaf(HOST).names(&[&other_names])),
        through(ca.clone().excluding(&pki::uri(".example.org")), leaf(HOST).names(&[&other_names])),
        through(maps_policy, with_policy(leaf(HOST))),
        through(ca.clone().permitting(&dns(DOMAIN)), bare(HOST)),
        vec![(SIGNED_BY_PEER, signed_part(leaf(HOST).by(&impostor))), (UNSIGNED, impostor.self_signed().der)],
    ]
}

fn signed_part(certificate: Cert) -> Vec<u8> {
    let (_, parsed) = x509_parser::parse_x509_certificate(&certificate.der).expect("it was just generated");
    parsed.tbs_certificate.as_ref().to_vec()
}
