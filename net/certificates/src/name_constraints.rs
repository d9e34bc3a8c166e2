//! Name constraints on directory names and email addresses (RFC 5280, 4.2.1.10), which the path builder does not
//! implement. It checks those on DNS names and IP addresses, and rejects names of any other constrained form.

use super::der::{self, Element};
use super::rejection::Rejection;
use super::x509::X509;
use x509_parser::asn1_rs::{FromDer, Tag};
use x509_parser::extensions::GeneralName;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

// DER tags of the two lists in `NameConstraints`, and of two forms of `GeneralName`.
const PERMITTED: u8 = 0xa0;
const EXCLUDED: u8 = 0xa1;
const EMAIL: u8 = 0x81;
const DIRECTORY_NAME: u8 = 0xa4;
/// Limit on names times constraints for one certificate and one CA.
const MAX_COMPARISONS: usize = 10_000;

/// A CA's constraints on directory names and email addresses.
#[derive(Default)]
pub(super) struct NameConstraints {
    permitted: Vec<Name>,
    excluded: Vec<Name>,
}

/// A name or the base of a subtree. Directory names are normalized, so that equal ones have equal bytes.
enum Name {
    /// Relative distinguished names, each a sorted list of attribute types and values.
    Directory(Vec<Vec<Attribute>>),
    Email(String),
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Attribute {
    oid: Vec<u8>,
    value: Vec<u8>,
}

impl NameConstraints {
    /// Splits the content of a `nameConstraints` extension into the constraints that are checked here, and the content
    /// of an extension with all others. Returns `None` if it is malformed.
    pub(super) fn split(content: &[u8]) -> Option<(NameConstraints, Vec<u8>)> {
        let mut constraints = NameConstraints::default();
        let mut for_builder = Vec::new();
        for subtrees in der::split(content, 2)? {
            let list = match subtrees.tag {
                PERMITTED => &mut constraints.permitted,
                EXCLUDED => &mut constraints.excluded,
                _ => return None,
            };
            let mut kept = Vec::new();
            for subtree in der::split(subtrees.content, usize::MAX)? {
                // A subtree has a base, and optionally a minimum and a maximum.
                match der::split(subtree.content, 3)?[..] {
                    [base @ Element { tag: EMAIL | DIRECTORY_NAME, .. }] => {
                        list.push(Name::from_general_name(&GeneralName::from_der(base.raw).ok()?.1)?);
                    }
                    _ => kept.push(subtree.raw),
                }
            }
            for_builder.extend(der::encode(subtrees.tag, &kept));
        }
        Some((constraints, for_builder))
    }

    /// Checks the names of a certificate that is below this CA in a path.
    pub(super) fn check(&self, certificate: &X509<'_>) -> Result<(), Rejection> {
        let subtree_count = self.permitted.len() + self.excluded.len();
        if subtree_count == 0 {
            return Ok(());
        }
        let names = names_of(certificate).ok_or(Rejection::NameConstraints)?;
        if names.len() * subtree_count > MAX_COMPARISONS {
            return Err(Rejection::TooComplex);
        }
        let is_allowed = |name: &Name| {
            let permitted: Vec<bool> = self.permitted.iter().filter_map(|base| name.is_within(base)).collect();
            let is_excluded = self.excluded.iter().any(|base| name.is_within(base) == Some(true));
            // Without a permitted subtree of its form, a name is restricted only by the excluded ones.
            (permitted.is_empty() || permitted.contains(&true)) && !is_excluded
        };
        if names.iter().all(is_allowed) { Ok(()) } else { Err(Rejection::NameConstraints) }
    }
}

/// Returns the certificate's directory names and email addresses; `None` if a name cannot be read.
fn names_of(certificate: &X509<'_>) -> Option<Vec<Name>> {
    // `alternative_names` treats a malformed extension as empty, which would bypass the constraints.
    certificate.fields.subject_alternative_name().ok()?;
    let (alternative, subject) = (certificate.alternative_names(), certificate.fields.subject());
    if alternative.iter().any(|name| matches!(name, GeneralName::Invalid(..))) {
        return None;
    }
    let mut names: Vec<Name> = alternative.iter().filter_map(Name::from_general_name).collect();
    if subject.iter().next().is_some() {
        names.push(Name::directory(subject));
    }
    for address in subject.iter_email() {
        names.push(Name::Email(address.as_str().ok()?.to_owned()));
    }
    Some(names)
}

impl Name {
    fn from_general_name(name: &GeneralName<'_>) -> Option<Name> {
        match name {
            GeneralName::DirectoryName(name) => Some(Name::directory(name)),
            GeneralName::RFC822Name(address) => Some(Name::Email((*address).to_owned())),
            _ => None,
        }
    }

    fn directory(name: &X509Name<'_>) -> Name {
        let components = name.iter().map(|component| {
            let attributes = component.iter().map(|attribute| Attribute {
                oid: attribute.attr_type().as_bytes().to_vec(),
                value: canonical_value(attribute),
            });
            let mut attributes: Vec<_> = attributes.collect();
            attributes.sort();
            attributes
        });
        Name::Directory(components.collect())
    }

    /// Returns whether the name is in the subtree of `base`; `None` if that constrains another form of name.
    fn is_within(&self, base: &Name) -> Option<bool> {
        match (self, base) {
            (Name::Directory(name), Name::Directory(base)) => Some(name.starts_with(base)),
            (Name::Email(address), Name::Email(base)) => {
                let Some((user, host)) = address.rsplit_once('@') else { return Some(false) };
                Some(match base.rsplit_once('@') {
                    Some((base_user, base_host)) => {
                        (base_user.is_empty() || base_user == user) && host.eq_ignore_ascii_case(base_host)
                    }
                    None if base.starts_with('.') => host.to_ascii_lowercase().ends_with(&base.to_ascii_lowercase()),
                    None => host.eq_ignore_ascii_case(base),
                })
            }
            _ => None,
        }
    }
}

/// Returns an attribute's value so that its string type, ASCII case and insignificant spaces make no difference.
fn canonical_value(attribute: &AttributeTypeAndValue<'_>) -> Vec<u8> {
    let value = attribute.attr_value();
    // Bytes per character; `None` for UTF-8.
    let width = match value.tag() {
        Tag::BmpString => Some(2),
        Tag::UniversalString => Some(4),
        Tag::PrintableString | Tag::Ia5String | Tag::T61String | Tag::VisibleString | Tag::NumericString => Some(1),
        _ => None,
    };
    let code = |unit: &[u8]| unit.iter().fold(0, |code, byte| code << 8 | u32::from(*byte));
    let text: Option<String> = match width {
        None => str::from_utf8(value.data).ok().map(str::to_owned),
        Some(width) => value.data.chunks(width).map(|unit| char::from_u32(code(unit))).collect(),
    };
    // A value that is not text is compared byte for byte.
    let Some(text) = text else { return value.data.to_vec() };
    text.split_ascii_whitespace().collect::<Vec<_>>().join(" ").to_ascii_lowercase().into_bytes()
}
