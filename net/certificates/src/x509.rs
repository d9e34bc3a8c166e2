//! A parsed certificate, and the checks that need no other certificate.

use super::rejection::Rejection;
use super::signature::Signed;
use rustls::CertificateError;
use rustls::pki_types::UnixTime;
use std::collections::HashSet;
use std::time::Duration;
use x509_parser::asn1_rs::{FromDer, Oid};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{DistributionPointName, GeneralName, KeyUsage, ParsedExtension, X509Extension};
use x509_parser::oid_registry as oids;
use x509_parser::x509::X509Version;

/// Limits on the URLs that are taken from one certificate: they stay in memory.
const MAX_URLS: usize = 8;
const MAX_URL_BYTES: usize = 1024;

/// The extensions that path validation processes. Only these may be critical.
const PROCESSED_EXTENSIONS: [Oid<'static>; 10] = [
    oids::OID_X509_EXT_BASIC_CONSTRAINTS,
    oids::OID_X509_EXT_KEY_USAGE,
    oids::OID_X509_EXT_EXTENDED_KEY_USAGE,
    oids::OID_X509_EXT_SUBJECT_ALT_NAME,
    oids::OID_X509_EXT_NAME_CONSTRAINTS,
    oids::OID_X509_EXT_CRL_DISTRIBUTION_POINTS,
    oids::OID_X509_EXT_CERTIFICATE_POLICIES,
    oids::OID_X509_EXT_POLICY_MAPPINGS,
    oids::OID_X509_EXT_POLICY_CONSTRAINTS,
    oids::OID_X509_EXT_INHIBIT_ANY_POLICY,
];

/// A parsed certificate.
pub(super) struct X509<'a> {
    pub(super) fields: X509Certificate<'a>,
    pub(super) signed: Signed<'a>,
}

/// A CA, as the signer of certificates, CRLs and OCSP responses.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Issuer {
    /// Subject in DER.
    pub(super) name: Vec<u8>,
    /// `SubjectPublicKeyInfo` in DER.
    pub(super) key: Vec<u8>,
    /// Its key usage allows it to sign CRLs.
    pub(super) signs_crls: bool,
}

impl<'a> X509<'a> {
    /// Parses a certificate in DER; `None` if it is malformed.
    pub(super) fn read(der: &'a [u8]) -> Option<X509<'a>> {
        let (_, fields) = X509Certificate::from_der(der).ok()?;
        Some(X509 { fields, signed: Signed::read(der).filter(|signed| signed.attachment.is_none())? })
    }

    pub(super) fn subject(&self) -> &[u8] {
        self.fields.subject().as_raw()
    }

    pub(super) fn issuer(&self) -> &[u8] {
        self.fields.issuer().as_raw()
    }

    pub(super) fn is_self_issued(&self) -> bool {
        self.subject() == self.issuer()
    }

    pub(super) fn serial(&self) -> &[u8] {
        self.fields.raw_serial()
    }

    /// Returns the `SubjectPublicKeyInfo` in DER.
    pub(super) fn public_key_info(&self) -> &[u8] {
        self.fields.public_key().raw
    }

    pub(super) fn to_issuer(&self) -> Issuer {
        let signs_crls = self.allows(KeyUsage::crl_sign);
        Issuer { name: self.subject().to_vec(), key: self.public_key_info().to_vec(), signs_crls }
    }

    pub(super) fn extension(&self, id: &Oid<'_>) -> Option<&X509Extension<'a>> {
        self.fields.extensions().iter().find(|extension| extension.oid == *id)
    }

    /// Returns the first `http://` URL of the CA's OCSP responder that is within `MAX_URL_BYTES`.
    pub(super) fn ocsp_url(&self) -> Option<String> {
        let access = self.extension(&oids::OID_PKIX_AUTHORITY_INFO_ACCESS)?.parsed_extension();
        let ParsedExtension::AuthorityInfoAccess(access) = access else { return None };
        let mut responders =
            access.accessdescs.iter().filter(|entry| entry.access_method == oids::OID_PKIX_ACCESS_DESCRIPTOR_OCSP);
        responders.find_map(|entry| http_url(&entry.access_location))
    }

    /// Returns the names of its CRL distribution points.
    pub(super) fn distribution_points(&self) -> Vec<&DistributionPointName<'a>> {
        match self.extension(&oids::OID_X509_EXT_CRL_DISTRIBUTION_POINTS).map(X509Extension::parsed_extension) {
            Some(ParsedExtension::CRLDistributionPoints(points)) => {
                points.iter().filter_map(|point| point.distribution_point.as_ref()).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the first `MAX_URLS` `http://` URLs of the CA's CRL. Other schemes and overlong URLs are skipped.
    pub(super) fn crl_urls(&self) -> Vec<String> {
        let names = self.distribution_points().into_iter().flat_map(|point| match point {
            DistributionPointName::FullName(names) => &names[..],
            DistributionPointName::NameRelativeToCRLIssuer(_) => &[],
        });
        names.filter_map(http_url).take(MAX_URLS).collect()
    }

    /// Returns the most specific common name.
    pub(super) fn common_name(&self) -> Option<String> {
        let name = self.fields.subject().iter_common_name().last()?;
        Some(String::from_utf8_lossy(name.attr_value().data).into_owned())
    }

    /// Returns the subject alternative names; none if the extension is absent or malformed.
    pub(super) fn alternative_names(&self) -> &[GeneralName<'a>] {
        let names = self.fields.subject_alternative_name().ok().flatten();
        names.map_or(&[][..], |names| &names.value.general_names[..])
    }

    /// Returns true for versions before 3, which have no extensions.
    pub(super) fn is_before_v3(&self) -> bool {
        self.fields.version().0 < X509Version::V3.0
    }

    /// Returns true if it has no key usage, or one with this bit. A malformed extension allows nothing.
    pub(super) fn allows(&self, bit: fn(&KeyUsage) -> bool) -> bool {
        self.fields.key_usage().is_ok_and(|usage| usage.is_none_or(|usage| bit(usage.value)))
    }

    /// Returns true if, in a trust store, it makes the certificates that it has issued trusted. One of version 1 cannot
    /// state whether it belongs to a CA, and Java assumes that it does.
    pub(super) fn may_be_anchor(&self) -> bool {
        self.is_before_v3() || (self.fields.is_ca() && self.allows(KeyUsage::key_cert_sign))
    }

    /// Returns true if it has the extended key usage `OCSPSigning`. The caller must verify its issuer.
    pub(super) fn signs_ocsp_responses(&self) -> bool {
        self.fields.extended_key_usage().is_ok_and(|usage| usage.is_some_and(|usage| usage.value.ocsp_signing))
    }

    /// Checks that no extension is repeated, and that every critical one is processed.
    pub(super) fn check_extensions(&self) -> Result<(), CertificateError> {
        let mut seen = HashSet::new();
        for extension in self.fields.extensions() {
            if !seen.insert(extension.oid.as_bytes()) {
                return Err(CertificateError::BadEncoding);
            }
            if extension.critical && !PROCESSED_EXTENSIONS.contains(&extension.oid) {
                return Err(Rejection::CriticalExtension(extension.oid.to_id_string()).into());
            }
        }
        Ok(())
    }

    /// Checks that it is valid at this time.
    pub(super) fn check_time(&self, now: UnixTime) -> Result<(), CertificateError> {
        // A date before 1970 is clamped: it is in the past either way.
        let unix = |seconds: i64| UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)));
        let validity = self.fields.validity();
        let (not_before, not_after) = (unix(validity.not_before.timestamp()), unix(validity.not_after.timestamp()));
        if now < not_before {
            return Err(CertificateError::NotValidYetContext { time: now, not_before });
        }
        if now > not_after {
            return Err(CertificateError::ExpiredContext { time: now, not_after });
        }
        Ok(())
    }
}

fn http_url(name: &GeneralName<'_>) -> Option<String> {
    let GeneralName::URI(url) = name else { return None };
    (url.len() <= MAX_URL_BYTES && url.to_ascii_lowercase().starts_with("http://")).then(|| (*url).to_owned())
}
