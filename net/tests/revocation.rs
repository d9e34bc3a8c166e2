//! Tests which downloaded CRLs and OCSP responses are stored, which are requested, and what survives a reload.

use crate::pki::*;
use ringkeeper_net::{BadRevocationList, RevocationList, Revocations, Trust, crypto_provider};
use std::sync::Arc;

const NEWER: [&str; 2] = ["3005150000", CURRENT[1]];
const UNKNOWN: &str = "InvalidCertificate(UnknownRevocationStatus)";
const REVOKED: &str = "InvalidCertificate(Revoked)";
const ACCEPTED: &str = "accepted";

/// The revocation state of one server.
struct Checker {
    revocations: Arc<Revocations>,
    trust: Arc<Trust>,
}

impl Checker {
    fn new(store: &[&Cert], file: &[Vec<u8>]) -> Checker {
        let revocations = revocations(true, file);
        Checker { trust: trust(&store.iter().copied().cloned().collect::<Vec<_>>(), Some(&revocations)), revocations }
    }

    fn check(&self, leaf: &Cert, sent: &[Cert]) -> String {
        verdict(&self.trust, Role::Client, leaf, sent).err().unwrap_or(ACCEPTED.to_owned())
    }

    fn download(&self, crl: &[u8]) -> Result<(), String> {
        self.revocations.add_downloaded(crl, NOW, &crypto_provider()).map(drop)
    }

    fn wanted(&self) -> Vec<String> {
        self.revocations.take_missing_crl_urls().into_iter().collect()
    }

    /// Responds to the only OCSP request.
    fn respond(&self, signer: &Cert, is_revoked: bool, this: &str, next: Option<&str>) -> Result<(), String> {
        let [ocsp_request] = &self.revocations.ocsp_requests(NOW, 1 << 30)[..] else { panic!("not one request") };
        let response = signer.ocsp_response(&ocsp_request.request, is_revoked, this, next);
        self.revocations.add_ocsp_response(ocsp_request, &response, NOW, &crypto_provider())
    }
}

#[test]
fn a_downloaded_crl_is_stored_only_if_its_ca_has_signed_it_and_it_is_not_postdated() {
    let root = Cert::ca("root").self_signed();
    let (checker, leaf) = (Checker::new(&[&root], &[]), Cert::new("app").by(&root));
    assert!(checker.download(&Cert::ca("root").crl(NEWER, &[])).unwrap_err().contains("not signed"));
    assert!(checker.download(&Cert { key: root.key.clone(), ..Cert::ca("other") }.crl(NEWER, &[])).is_err());
    assert!(checker.download(&root.crl(FUTURE, &[])).unwrap_err().contains("future"));
    assert!(checker.download(b"0 no list").is_err());
    assert!(!checker.revocations.has_crls());

    assert!(checker.download(&root.crl(PAST, &[&leaf])).unwrap_err().contains("expired"));
    assert_eq!(checker.check(&leaf, &[]), REVOKED, "an expired list still revokes");
    checker.download(&root.crl(CURRENT, &[])).unwrap();
    assert_eq!(checker.check(&leaf, &[]), ACCEPTED);
    checker.download(&root.crl(NEWER, &[&leaf])).unwrap();
    checker.download(&root.crl(CURRENT, &[])).unwrap();
    assert_eq!(checker.check(&leaf, &[]), REVOKED, "a replayed list does not replace a newer one");
}

#[test]
fn downloaded_crls_are_kept_per_signer_and_scope() {
    let (old, new) = (Cert::ca("root").self_signed(), Cert::ca("root").self_signed());
    let checker = Checker::new(&[&old, &new], &[]);
    checker.download(&old.scoped_crl(CURRENT, &[], &[0x81, 1, 0xff])).unwrap();
    checker.download(&old.scoped_crl(NEWER, &[], &[0x82, 1, 0xff])).unwrap();
    checker.download(&new.crl(NEWER, &[])).unwrap();
    assert_eq!([&old, &new].map(|ca| checker.check(&Cert::new("app").by(ca), &[])), [ACCEPTED; 2]);
}

#[test]
fn indirect_and_partial_crls_are_not_read() {
    let root = Cert::ca("root").self_signed();
    for scope in [&[0x84, 1, 0xff][..], &[0x83, 2, 6, 0x40]] {
        assert_eq!(
            RevocationList::read(&root.scoped_crl(CURRENT, &[], scope)).err(),
            Some(BadRevocationList::Unsupported)
        );
    }
    assert_eq!(RevocationList::read(b"0 no list").err(), Some(BadRevocationList::Syntax));
}

#[test]
fn urls_are_taken_only_from_valid_paths() {
    let root = Cert::ca("root").self_signed();
    let ca = Cert::ca("ca").crl_at(&uri("http://ca.example.com/root")).by(&root);
    let (checker, sent) = (Checker::new(&[&root], &[]), [ca.clone()]);
    let leaf = || Cert::new("app").crl_at(&uri("http://ca.example.com/ca"));
    for invalid in [leaf().by(&Cert::ca("ca")), leaf().valid(PAST).by(&ca), leaf().key_usage(CRL_SIGN).by(&ca)] {
        assert_ne!(checker.check(&invalid, &sent), ACCEPTED);
        assert_eq!(checker.wanted(), [""; 0]);
    }
    assert!(checker.download(&ca.crl(CURRENT, &[])).is_err(), "the CA is not known yet");

    assert_eq!(checker.check(&leaf().by(&ca), &sent), UNKNOWN);
    assert_eq!(checker.wanted(), ["http://ca.example.com/ca", "http://ca.example.com/root"]);
    [&root, &ca].map(|issuer| checker.download(&issuer.crl(CURRENT, &[]))).into_iter().for_each(Result::unwrap);
    assert_eq!(checker.check(&leaf().by(&ca), &sent), ACCEPTED);

    let checker = Checker::new(&[&root], &[root.crl(CURRENT, &[&ca])]);
    assert_eq!(checker.check(&leaf().by(&ca), &sent), REVOKED);
    assert_eq!(checker.wanted(), [""; 0], "a revoked CA cannot make the server connect anywhere");
}

#[test]
fn wanted_urls_and_downloaded_crls_are_bounded() {
    let root = Cert::ca("root").self_signed();
    let checker = Checker::new(&[&root], &[]);
    let urls: Vec<Vec<u8>> = (0..300).map(|n| uri(&format!("http://ca.example.com/{n}"))).collect();
    urls[..100].iter().for_each(|url| drop(checker.check(&Cert::new("app").crl_at(url).by(&root), &[])));
    assert_eq!(checker.wanted().len(), 64);
    urls.iter().for_each(|url| checker.download(&root.scoped_crl(CURRENT, &[], &distribution_point(url))).unwrap());
    assert_eq!(format!("{:?}", checker.revocations), "Revocations { lists: 256, .. }");
    assert_eq!(checker.check(&Cert::new("app").crl_at(&urls[299]).by(&root), &[]), ACCEPTED);
}

#[test]
fn a_reload_keeps_downloaded_crls_and_drops_those_of_the_previous_file() {
    let (first, second) = (Cert::ca("first").self_signed(), Cert::ca("second").self_signed());
    let leaves = [&first, &second].map(|ca| Cert::new("app").by(ca));
    let before = Checker::new(&[&first, &second], &[first.crl(NEWER, &[&leaves[0]])]);
    before.download(&second.crl(CURRENT, &[])).unwrap();
    for (file, expected) in [(vec![], UNKNOWN), (vec![first.crl(CURRENT, &[])], ACCEPTED)] {
        let after = Checker::new(&[&first, &second], &file);
        after.revocations.inherit_downloads(&before.revocations);
        assert_eq!(leaves.each_ref().map(|leaf| after.check(leaf, &[])), [expected, ACCEPTED]);
    }
}

#[test]
fn configured_crls_that_do_not_count_are_reported() {
    let root = Cert::ca("root").self_signed();
    let of_intermediate = Cert::ca("ca").crl(CURRENT, &[]);
    let file = [root.crl(CURRENT, &[]), Cert::ca("root").crl(CURRENT, &[]), of_intermediate, root.crl(FUTURE, &[])];
    let warnings = Checker::new(&[&root], &file).revocations.verify_configured(NOW, &crypto_provider());
    let [forged, postdated] = &warnings[..] else { panic!("{warnings:?}") };
    assert!(forged.starts_with("CRL 2 ") && forged.contains("not its signature"), "{forged}");
    assert!(postdated.starts_with("CRL 4 ") && postdated.contains("future"), "{postdated}");
}

#[test]
fn crls_for_the_own_chain_are_wanted_if_they_can_be_verified() {
    let root = Cert::ca("root").self_signed();
    let ca = Cert::ca("ca").by(&root);
    let (checker, own) = (Checker::new(&[&root], &[]), Cert::new("own").crl_at(&uri("http://ca.example.com")).by(&ca));
    checker.revocations.request_crl_for(&own.der);
    assert_eq!(checker.wanted(), [""; 0]);
    [&ca, &own].iter().for_each(|certificate| checker.revocations.request_crl_for(&certificate.der));
    assert_eq!(checker.wanted(), ["http://ca.example.com"]);
    checker.download(&ca.crl(CURRENT, &[])).unwrap();
}

/// Returns a checker that has requested the status of the returned leaf.
fn awaiting_response(root: &Cert) -> (Checker, Cert) {
    let access = seq(&[&seq(&[&oid("1.3.6.1.5.5.7.48.1"), &uri("http://ocsp.example.com")])]);
    let leaf = Cert::new("app").with("1.3.6.1.5.5.7.1.1", false, &access).by(root);
    let checker = Checker::new(&[root], &[]);
    assert_eq!(checker.check(&leaf, &[]), UNKNOWN);
    (checker, leaf)
}

#[test]
fn an_ocsp_response_must_be_current() {
    let root = Cert::ca("root").self_signed();
    for (this, next, expected) in [
        (CURRENT[0], Some(CURRENT[1]), ACCEPTED),
        ("3005312330", None, ACCEPTED),
        ("3006010005", Some(CURRENT[1]), ACCEPTED),
        ("3005312230", None, UNKNOWN),
        (PAST[0], Some(PAST[1]), UNKNOWN),
        (FUTURE[0], Some(FUTURE[1]), UNKNOWN),
        ("3006010020", None, UNKNOWN),
    ] {
        let (checker, leaf) = awaiting_response(&root);
        assert_eq!(checker.respond(&root, false, this, next).is_ok(), expected == ACCEPTED, "{this} {next:?}");
        assert_eq!(checker.check(&leaf, &[]), expected, "{this} {next:?}");
    }
}

#[test]
fn an_ocsp_response_must_be_signed_by_the_ca_or_its_responder() {
    let root = Cert::ca("root").self_signed();
    let responder = || Cert::new("responder").purposes(&["1.3.6.1.5.5.7.3.9"]);
    for (what, signer, expected) in [
        ("responder", responder().by(&root), ACCEPTED),
        ("expired responder", responder().valid(PAST).by(&root), UNKNOWN),
        ("responder that may not sign", responder().key_usage(0x20).by(&root), UNKNOWN),
        ("responder of another CA", responder().by(&Cert::ca("root")), UNKNOWN),
        ("another CA", Cert::ca("root").self_signed(), UNKNOWN),
        ("ordinary certificate", Cert::new("app").by(&root), UNKNOWN),
        ("any purpose", Cert::new("app").purposes(&[ANY_PURPOSE]).by(&root), UNKNOWN),
    ] {
        let (checker, leaf) = awaiting_response(&root);
        assert_eq!(
            checker.respond(&signer, false, CURRENT[0], Some(CURRENT[1])).is_ok(),
            expected == ACCEPTED,
            "{what}"
        );
        assert_eq!(checker.check(&leaf, &[]), expected, "{what}");
    }
}

#[test]
fn a_replayed_ocsp_response_does_not_undo_a_revocation() {
    let root = Cert::ca("root").self_signed();
    let (checker, leaf) = awaiting_response(&root);
    checker.respond(&root, true, NEWER[0], Some(CURRENT[1])).unwrap();
    assert!(checker.respond(&root, false, CURRENT[0], Some(CURRENT[1])).unwrap_err().contains("older"));
    assert_eq!(checker.check(&leaf, &[]), REVOKED);

    checker.respond(&root, false, "3005200000", Some(CURRENT[1])).unwrap();
    assert_eq!(checker.check(&leaf, &[]), ACCEPTED, "a newer response lifts a hold");
    checker.download(&root.crl(CURRENT, &[&leaf])).unwrap();
    assert_eq!(checker.check(&leaf, &[]), REVOKED, "a CRL's revocation counts despite a cached response");
}
