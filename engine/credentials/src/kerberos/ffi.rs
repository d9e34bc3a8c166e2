//! Declarations from MIT Kerberos's `gssapi.h` and `gssapi_ext.h`, for a library that is loaded at run time.

use libloading::Library;
use std::ffi::{c_char, c_int, c_void};
use std::ptr::null_mut;

/// Name of MIT's Kerberos library on Debian and all other distributions that have it.
const LIBRARY: &str = "libgssapi_krb5.so.2";

/// `gss_buffer_desc`
#[repr(C)]
pub(super) struct Buffer {
    pub(super) length: usize,
    pub(super) value: *mut c_void,
}

impl Buffer {
    pub(super) const EMPTY: Buffer = Buffer { length: 0, value: null_mut() };

    /// Points to `bytes` as an input of a call. They must outlive that call.
    pub(super) fn borrowing(bytes: &[u8]) -> Buffer {
        Buffer { length: bytes.len(), value: bytes.as_ptr().cast_mut().cast() }
    }
}

/// `gss_OID_desc`
#[repr(C)]
pub(super) struct Oid {
    pub(super) length: u32,
    pub(super) elements: *const c_void,
}

impl Oid {
    pub(super) fn new(bytes: &'static [u8]) -> Oid {
        Oid { length: bytes.len() as u32, elements: bytes.as_ptr().cast() }
    }
}

/// `gss_OID_set_desc`
#[repr(C)]
pub(super) struct OidSet {
    pub(super) count: usize,
    pub(super) elements: *const Oid,
}

/// `gss_key_value_element_desc`
#[repr(C)]
pub(super) struct KeyValue {
    pub(super) key: *const c_char,
    pub(super) value: *const c_char,
}

/// `gss_key_value_set_desc`
#[repr(C)]
pub(super) struct KeyValues {
    pub(super) count: u32,
    pub(super) elements: *const KeyValue,
}

pub(super) type Handle = *mut c_void;

/// `GSS_C_INITIATE`, `GSS_C_ACCEPT`
pub(super) const INITIATE: c_int = 1;
pub(super) const ACCEPT: c_int = 2;
/// `GSS_C_MUTUAL_FLAG` and `GSS_C_INTEG_FLAG`. Messages can only be wrapped with the latter.
pub(super) const CONTEXT_FLAGS: u32 = 2 | 32;
/// `GSS_S_CONTINUE_NEEDED`
pub(super) const CONTINUE_NEEDED: u32 = 1;
/// Bits of a status that report an error.
pub(super) const ERROR_MASK: u32 = 0xffff_0000;
/// `GSS_C_GSS_CODE`, `GSS_C_MECH_CODE`
pub(super) const GSS_CODE: c_int = 1;
pub(super) const MECH_CODE: c_int = 2;
/// `GSS_KRB5_NT_PRINCIPAL_NAME`
pub(super) const PRINCIPAL_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01";
/// `GSS_C_NT_HOSTBASED_SERVICE`
pub(super) const SERVICE_NAME: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x01\x04";
/// `gss_mech_krb5`. With the default mechanisms, an error of SPNEGO would hide that of Kerberos.
pub(super) const KERBEROS: &[u8] = b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02";
/// `GSS_S_FAILURE`. Its message is generic; the minor status has the cause.
pub(super) const FAILURE: u32 = 13 << 16;

macro_rules! functions {
    ($($name:ident: fn($($argument:ty),*);)*) => {
        /// The library's functions. They are valid as long as the library is loaded.
        #[allow(non_snake_case, reason = "their names are the library's")]
        #[derive(Debug)]
        pub(super) struct Gss {
            $(pub(super) $name: unsafe extern "C" fn($($argument),*) -> u32,)*
            _library: Library,
        }

        impl Gss {
            pub(super) fn load() -> Result<Gss, libloading::Error> {
                // SAFETY: the library's own initialisation is safe at any time, and the types are those of its headers.
                unsafe {
                    let library = Library::new(LIBRARY)?;
                    Ok(Gss { $($name: *library.get(concat!(stringify!($name), "\0").as_bytes())?,)* _library: library })
                }
            }
        }
    };
}

functions! {
    gss_import_name: fn(*mut u32, *const Buffer, *const Oid, *mut Handle);
    gss_release_name: fn(*mut u32, *mut Handle);
    gss_display_name: fn(*mut u32, Handle, *mut Buffer, *mut *const Oid);
    gss_acquire_cred_from: fn(*mut u32, Handle, u32, *const OidSet, c_int, *const KeyValues, *mut Handle, *mut *const c_void, *mut u32);
    gss_canonicalize_name: fn(*mut u32, Handle, *const Oid, *mut Handle);
    gss_release_cred: fn(*mut u32, *mut Handle);
    gss_accept_sec_context: fn(*mut u32, *mut Handle, Handle, *const Buffer, *const c_void, *mut Handle, *mut *const Oid, *mut Buffer, *mut u32, *mut u32, *mut Handle);
    gss_init_sec_context: fn(*mut u32, Handle, *mut Handle, Handle, *const Oid, u32, u32, *const c_void, *const Buffer, *mut *const Oid, *mut Buffer, *mut u32, *mut u32);
    gss_delete_sec_context: fn(*mut u32, *mut Handle, *mut Buffer);
    gss_wrap: fn(*mut u32, Handle, c_int, u32, *const Buffer, *mut c_int, *mut Buffer);
    gss_unwrap: fn(*mut u32, Handle, *const Buffer, *mut Buffer, *mut c_int, *mut u32);
    gss_display_status: fn(*mut u32, u32, c_int, *const Oid, *mut u32, *mut Buffer);
    gss_release_buffer: fn(*mut u32, *mut Buffer);
}
