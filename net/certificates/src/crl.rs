//! A parsed certificate revocation list (CRL, RFC 5280, section 5).

use super::der;
use super::signature::Signed;
use super::x509::X509;
use std::collections::HashSet;
use thiserror::Error;
use x509_parser::asn1_rs::FromDer;
use x509_parser::extensions::{DistributionPointName, IssuingDistributionPoint, ParsedExtension};
use x509_parser::num_bigint::BigUint;
use x509_parser::oid_registry::{OID_X509_EXT_DELTA_CRL_INDICATOR, OID_X509_EXT_ISSUER_DISTRIBUTION_POINT};
use x509_parser::revocation_list::CertificateRevocationList;

/// Seconds by which the date of a CRL or an OCSP response may be ahead of this server's clock, as in Java.
pub(super) const MAX_CLOCK_SKEW_SECS: u64 = 900;

/// A CRL whose signature has not been verified yet.
pub struct RevocationList {
    pub(super) der: Vec<u8>,
    pub(super) content: Crl,
}

/// Reason why a revocation list cannot be used.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum BadRevocationList {
    #[error("not a valid certificate revocation list (CRL)")]
    Syntax,
    /// The list has only the changes since another one, or only some reasons, or covers several CAs or only attribute
    /// certificates, or has an unsupported critical extension.
    #[error("delta, partial and indirect CRLs are not supported")]
    Unsupported,
}

impl RevocationList {
    /// Reads a list in DER.
    ///
    /// # Errors
    /// [`BadRevocationList`]
    pub fn read(der: &[u8]) -> Result<RevocationList, BadRevocationList> {
        Ok(RevocationList { content: Crl::read(der)?, der: der.to_vec() })
    }
}

/// The content of a CRL. Times are in seconds since 1970.
pub(super) struct Crl {
    /// Name of the issuer in DER.
    pub(super) issuer: Vec<u8>,
    pub(super) scope: Scope,
    pub(super) this_update: u64,
    pub(super) next_update: Option<u64>,
    /// The `cRLNumber` extension, which orders lists of the same date.
    number: Option<BigUint>,
    /// Serial numbers of the revoked certificates, without leading zeros.
    serials: HashSet<Box<[u8]>>,
}

impl Crl {
    pub(super) fn read(der: &[u8]) -> Result<Crl, BadRevocationList> {
        let (_, list) = CertificateRevocationList::from_der(der).map_err(|_| BadRevocationList::Syntax)?;
        let mut scope = Scope::default();
        // These narrow what a list covers, so they must not be ignored even if they are not marked as critical.
        let scope_extensions = [OID_X509_EXT_DELTA_CRL_INDICATOR, OID_X509_EXT_ISSUER_DISTRIBUTION_POINT];
        for extension in list.extensions() {
            match extension.parsed_extension() {
                ParsedExtension::IssuingDistributionPoint(point) => scope = Scope::read(point)?,
                ParsedExtension::AuthorityKeyIdentifier(_) => {}
                _ if extension.critical || scope_extensions.contains(&extension.oid) => {
                    return Err(BadRevocationList::Unsupported);
                }
                _ => {}
            }
        }
        // A date before 1970 is clamped: it is in the past either way.
        let seconds = |time: x509_parser::time::ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
        Ok(Crl {
            issuer: list.issuer().as_raw().to_vec(),
            scope,
            this_update: seconds(list.last_update()),
            next_update: list.next_update().map(seconds),
            number: list.crl_number().cloned(),
            serials: list
                .iter_revoked_certificates()
                .map(|entry| trim_leading_zeros(entry.raw_serial()).into())
                .collect(),
        })
    }

    /// Returns the issuer's name without parsing the entries, which take many times their size in memory.
    pub(super) fn issuer_of<'a>(signed: &Signed<'a>) -> Option<&'a [u8]> {
        // A `TBSCertList` has at most seven fields.
        let fields = der::split(signed.message.content, 7)?;
        // The version is optional, and the first sequence is the signature algorithm.
        fields.iter().filter(|field| field.tag == der::SEQUENCE).nth(1).map(|name| name.raw)
    }

    /// Returns the key by which lists of one issuer and scope are ordered, oldest first.
    pub(super) fn recency(&self) -> (u64, Option<&BigUint>) {
        (self.this_update, self.number.as_ref())
    }

    pub(super) fn is_postdated(&self, now: u64) -> bool {
        self.this_update > now + MAX_CLOCK_SKEW_SECS
    }

    pub(super) fn is_expired(&self, now: u64) -> bool {
        self.next_update.is_some_and(|next| next < now)
    }

    pub(super) fn revokes(&self, certificate: &X509<'_>) -> bool {
        self.serials.contains(trim_leading_zeros(certificate.serial()))
    }

    pub(super) fn entry_count(&self) -> usize {
        self.serials.len()
    }
}

/// Returns a serial number without leading zeros.
fn trim_leading_zeros(serial: &[u8]) -> &[u8] {
    &serial[serial.iter().take_while(|byte| **byte == 0).count()..]
}

/// The certificates of its issuer that a list covers: all, unless it has an issuing distribution point.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(super) struct Scope {
    kinds: CertificateKinds,
    /// The distribution points that the list is for. If there are none, it is for all.
    points: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
enum CertificateKinds {
    /// It must sort first: the store scans the lists of an issuer from the default [`Scope`] on.
    #[default]
    All,
    EndEntities,
    Cas,
}

impl Scope {
    fn read(point: &IssuingDistributionPoint<'_>) -> Result<Scope, BadRevocationList> {
        if point.indirect_crl || point.only_contains_attribute_certs || point.only_some_reasons.is_some() {
            return Err(BadRevocationList::Unsupported);
        }
        let kinds = match (point.only_contains_ca_certs, point.only_contains_user_certs) {
            (true, true) => return Err(BadRevocationList::Syntax),
            (false, false) => CertificateKinds::All,
            (false, true) => CertificateKinds::EndEntities,
            (true, false) => CertificateKinds::Cas,
        };
        Ok(Scope { kinds, points: point.distribution_point.iter().flat_map(point_names).collect() })
    }

    /// A certificate that names no distribution point is covered: step-ca puts one into its only CRL, but by default
    /// not into certificates.
    pub(super) fn covers(&self, certificate: &X509<'_>) -> bool {
        let named: Vec<String> = certificate.distribution_points().into_iter().flat_map(point_names).collect();
        let is_at_point =
            self.points.is_empty() || named.is_empty() || named.iter().any(|name| self.points.contains(name));
        let is_of_kind = match self.kinds {
            CertificateKinds::All => true,
            CertificateKinds::EndEntities => !certificate.fields.is_ca(),
            CertificateKinds::Cas => certificate.fields.is_ca(),
        };
        is_at_point && is_of_kind
    }
}

/// Returns the names of a distribution point, of any form, as text that can be compared.
fn point_names(point: &DistributionPointName<'_>) -> Vec<String> {
    match point {
        DistributionPointName::FullName(names) => names.iter().map(ToString::to_string).collect(),
        DistributionPointName::NameRelativeToCRLIssuer(name) => vec![format!("{name:?}")],
    }
}
