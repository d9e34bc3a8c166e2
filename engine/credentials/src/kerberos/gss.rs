//! Safe calls of MIT Kerberos's GSS-API. The library is loaded on first use, so that the program also starts without
//! it.

use super::blocking;
use super::ffi::{
    ACCEPT, Buffer, CONTEXT_FLAGS, CONTINUE_NEEDED, ERROR_MASK, FAILURE, GSS_CODE, Gss, Handle, INITIATE, KERBEROS,
    KeyValue, KeyValues, MECH_CODE, Oid, OidSet, PRINCIPAL_NAME, SERVICE_NAME,
};
use std::ffi::{CStr, CString, c_int};
use std::path::Path;
use std::ptr::{null, null_mut};
use std::sync::LazyLock;

/// "No security layer" in the bit mask with which an offer or a choice of layers begins (RFC 4752, section 3.3).
pub(super) const LAYER_NONE: u8 = 1;
/// Message of RFC 4752 for "no security layer", with a maximum message size of 0.
const NO_SECURITY_LAYER: [u8; 4] = [LAYER_NONE, 0, 0, 0];

static GSS: LazyLock<Result<Gss, String>> =
    LazyLock::new(|| Gss::load().map_err(|error| format!("Kerberos is not installed ({error})")));

fn library() -> Result<&'static Gss, String> {
    GSS.as_ref().map_err(String::clone)
}

/// Loads the library, unless that has been tried before. Fails if it is not installed.
pub(super) fn ensure_loaded() -> Result<(), String> {
    library().map(|_| ())
}

impl Gss {
    /// Returns the status of a call, or the error that it reports. `call` gets the pointer for the minor status.
    fn check(&self, call: impl FnOnce(*mut u32) -> u32) -> Result<u32, String> {
        let mut minor = 0;
        let major = call(&mut minor);
        if major & ERROR_MASK == 0 { Ok(major) } else { Err(self.status_text(major, minor)) }
    }

    /// Describes a major and a minor status.
    fn status_text(&self, major: u32, minor: u32) -> String {
        let describe = |code: u32, kind: c_int| {
            let (mut minor, mut more, mut text) = (0, 0, Buffer::EMPTY);
            // SAFETY: all pointers are valid for the call; a null mechanism selects the default.
            unsafe { (self.gss_display_status)(&mut minor, code, kind, null(), &mut more, &mut text) };
            String::from_utf8_lossy(&self.take_buffer(text)).into_owned()
        };
        if major == FAILURE {
            describe(minor, MECH_CODE)
        } else {
            format!("{}: {}", describe(major, GSS_CODE), describe(minor, MECH_CODE))
        }
    }

    /// Copies and releases a buffer that the library has allocated.
    fn take_buffer(&self, mut buffer: Buffer) -> Vec<u8> {
        if buffer.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library has filled `length` bytes, which it owns until they are released here.
        let bytes = unsafe { std::slice::from_raw_parts(buffer.value.cast::<u8>(), buffer.length) }.to_vec();
        // SAFETY: it was made by the library and is released once.
        unsafe { (self.gss_release_buffer)(&mut 0, &mut buffer) };
        bytes
    }
}

/// A name of a principal.
#[derive(Debug, Clone)]
pub enum Name {
    /// `primary/host@REALM`. Without a realm, it has the default one.
    Principal(String),
    /// `service@host`. The library finds the realm, and may look up the host's canonical name.
    Service(String),
}

impl std::fmt::Display for Name {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Name::Principal(name) => f.write_str(name),
            Name::Service(name) => f.write_str(&name.replacen('@', "/", 1)),
        }
    }
}

/// The library's form of a name; null for none.
struct NameHandle {
    gss: &'static Gss,
    handle: Handle,
}

impl NameHandle {
    fn null(gss: &'static Gss) -> NameHandle {
        NameHandle { gss, handle: null_mut() }
    }

    fn import(gss: &'static Gss, name: &Name) -> Result<NameHandle, String> {
        let (text, kind) = match name {
            Name::Principal(text) => (text, PRINCIPAL_NAME),
            Name::Service(text) => (text, SERVICE_NAME),
        };
        let mut name = NameHandle::null(gss);
        let text = Buffer::borrowing(text.as_bytes());
        // SAFETY: all pointers are valid for the call.
        gss.check(|minor| unsafe { (gss.gss_import_name)(minor, &text, &Oid::new(kind), &mut name.handle) })?;
        Ok(name)
    }

    fn text(&self) -> Result<String, String> {
        let mut text = Buffer::EMPTY;
        // SAFETY: all pointers are valid for the call, and the library has made the name.
        self.gss.check(|minor| unsafe { (self.gss.gss_display_name)(minor, self.handle, &mut text, null_mut()) })?;
        String::from_utf8(self.gss.take_buffer(text)).map_err(|_| "the principal name is not valid UTF-8".to_owned())
    }
}

impl Drop for NameHandle {
    fn drop(&mut self) {
        // SAFETY: it is null or the library's own, and no other reference is left.
        unsafe { (self.gss.gss_release_name)(&mut 0, &mut self.handle) };
    }
}

/// Returns the realm of a principal: the default realm, if it names none.
pub(super) fn realm_of(principal: &str) -> Result<String, String> {
    let gss = library()?;
    let name = NameHandle::import(gss, &Name::Principal(principal.to_owned()))?;
    let mut canonical = NameHandle::null(gss);
    // SAFETY: all pointers are valid for the call, and the library has made the name.
    gss.check(|minor| unsafe {
        (gss.gss_canonicalize_name)(minor, name.handle, &Oid::new(KERBEROS), &mut canonical.handle)
    })?;
    canonical
        .text()?
        .rsplit_once('@')
        .map(|(_, realm)| realm.to_owned())
        .ok_or_else(|| format!("{principal} has no realm"))
}

/// Source of a credential.
pub(super) enum Store<'a> {
    /// A keytab whose key decrypts the tickets of clients.
    ServerKey(&'a Path),
    /// A keytab whose key gets tickets from the KDC.
    ClientKey(&'a Path),
    /// A ticket cache; `None` for the default one.
    Tickets(Option<&'a str>),
}

#[derive(Debug)]
pub(super) struct Credential {
    gss: &'static Gss,
    handle: Handle,
}

// SAFETY: the library may be called by several threads, and locks a credential that it changes.
unsafe impl Send for Credential {}
// SAFETY: as above.
unsafe impl Sync for Credential {}

impl Credential {
    /// Reads the credential of `principal`, or of the store's owner. Only [`Store::ClientKey`] may contact the KDC.
    pub(super) fn acquire(principal: Option<&str>, store: &Store<'_>) -> Result<Credential, String> {
        let gss = library()?;
        let keytab_name = |path: &Path| {
            // The library reports a file that it may not read as missing or empty.
            std::fs::File::open(path).map_err(|error| error.to_string())?;
            Ok::<_, String>([b"FILE:", path.as_os_str().as_encoded_bytes()].concat())
        };
        let (usage, entries): (_, Vec<(&CStr, Vec<u8>)>) = match store {
            // `replay_cache` replaces the library's replay cache.
            Store::ServerKey(path) => (ACCEPT, vec![(c"keytab", keytab_name(path)?), (c"rcache", "none:".into())]),
            Store::ClientKey(path) => {
                // Tickets are private to this process, and stay in its memory.
                let cache = format!("MEMORY:ringkeeper-{}", principal.unwrap_or_default());
                (INITIATE, vec![(c"client_keytab", keytab_name(path)?), (c"ccache", cache.into())])
            }
            Store::Tickets(cache) => (INITIATE, cache.map(|cache| (c"ccache", cache.into())).into_iter().collect()),
        };
        let values: Result<Vec<CString>, _> = entries.iter().map(|(_, value)| CString::new(&value[..])).collect();
        let values = values.map_err(|error| error.to_string())?;
        let pair = |((key, _), value): (&(&CStr, _), &CString)| KeyValue { key: key.as_ptr(), value: value.as_ptr() };
        let elements: Vec<KeyValue> = entries.iter().zip(&values).map(pair).collect();
        let cred_store = KeyValues { count: elements.len() as u32, elements: elements.as_ptr() };
        let cred_store = if elements.is_empty() { null() } else { &raw const cred_store };
        let name = principal.map(|name| NameHandle::import(gss, &Name::Principal(name.to_owned()))).transpose()?;
        let name_handle = name.as_ref().map_or(null_mut(), |name| name.handle);
        let kerberos = Oid::new(KERBEROS);
        let mechanisms = OidSet { count: 1, elements: &kerberos };
        let mut credential = Credential { gss, handle: null_mut() };
        let mut seconds_left = u32::MAX;
        // The lifetime is requested only for a ticket cache. For a keytab, the library would contact the KDC.
        let lifetime = if matches!(store, Store::Tickets(_)) { &raw mut seconds_left } else { null_mut() };
        // SAFETY: all pointers are valid for the call, or null for optional arguments. A lifetime of 0 requests the
        // default.
        gss.check(|minor| unsafe {
            let handle = &mut credential.handle;
            (gss.gss_acquire_cred_from)(
                minor,
                name_handle,
                0,
                &mechanisms,
                usage,
                cred_store,
                handle,
                null_mut(),
                lifetime,
            )
        })?;
        if seconds_left == 0 { Err("the ticket has expired".to_owned()) } else { Ok(credential) }
    }
}

impl Drop for Credential {
    /// Releases the credential on the Kerberos thread: the library reads `krb5.conf` for this, and the last owner may
    /// be an event loop.
    fn drop(&mut self) {
        let (gss, address) = (self.gss, self.handle.expose_provenance());
        if address != 0 {
            // SAFETY: it was acquired, and no other reference is left.
            blocking::run(move || unsafe {
                (gss.gss_release_cred)(&mut 0, &mut std::ptr::with_exposed_provenance_mut(address));
            });
        }
    }
}

/// Result of one step on the server's side.
pub(super) struct AcceptOutput {
    pub(super) reply: Vec<u8>,
    /// The client's principal, once its ticket is accepted.
    pub(super) client: Option<String>,
}

/// Result of one step on the client's side.
pub(super) struct InitiateOutput {
    pub(super) reply: Vec<u8>,
    /// True if the context is established.
    pub(super) is_complete: bool,
}

/// One side's state of an exchange.
#[derive(Debug)]
pub(super) struct Context {
    gss: &'static Gss,
    handle: Handle,
}

// SAFETY: only its owner uses a context, one thread at a time.
unsafe impl Send for Context {}

impl Context {
    pub(super) fn new(credential: &Credential) -> Context {
        Context { gss: credential.gss, handle: null_mut() }
    }

    /// Processes a client's token.
    pub(super) fn accept(&mut self, key: &Credential, token: &[u8]) -> Result<AcceptOutput, String> {
        let gss = self.gss;
        let mut client = NameHandle::null(gss);
        let mut reply = Buffer::EMPTY;
        // SAFETY: all pointers are valid for the call; the context is null at first, and the library's own after that.
        let status = gss.check(|minor| unsafe {
            (gss.gss_accept_sec_context)(
                minor,
                &mut self.handle,
                key.handle,
                &Buffer::borrowing(token),
                null(),
                &mut client.handle,
                null_mut(),
                &mut reply,
                null_mut(),
                null_mut(),
                null_mut(),
            )
        });
        let reply = gss.take_buffer(reply);
        let client = if status? & CONTINUE_NEEDED != 0 { None } else { Some(client.text()?) };
        Ok(AcceptOutput { reply, client })
    }

    /// Processes a server's token, which is empty at first.
    pub(super) fn initiate(
        &mut self,
        credential: &Credential,
        server: &Name,
        token: &[u8],
    ) -> Result<InitiateOutput, String> {
        let gss = self.gss;
        let server = NameHandle::import(gss, server)?;
        let mut reply = Buffer::EMPTY;
        // SAFETY: all pointers are valid for the call; the context is null at first, and the library's own after that.
        let status = gss.check(|minor| unsafe {
            (gss.gss_init_sec_context)(
                minor,
                credential.handle,
                &mut self.handle,
                server.handle,
                null(),
                CONTEXT_FLAGS,
                0,
                null(),
                &Buffer::borrowing(token),
                null_mut(),
                &mut reply,
                null_mut(),
                null_mut(),
            )
        });
        let reply = gss.take_buffer(reply);
        Ok(InitiateOutput { reply, is_complete: status? & CONTINUE_NEEDED == 0 })
    }

    pub(super) fn unwrap_message(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        let mut text = Buffer::EMPTY;
        // SAFETY: all pointers are valid for the call; the library rejects a context that is not established.
        self.gss.check(|minor| unsafe {
            (self.gss.gss_unwrap)(minor, self.handle, &Buffer::borrowing(token), &mut text, null_mut(), null_mut())
        })?;
        Ok(self.gss.take_buffer(text))
    }

    /// Returns the wrapped message that there is no security layer.
    pub(super) fn wrap_no_layer(&mut self) -> Result<Vec<u8>, String> {
        let mut wrapped = Buffer::EMPTY;
        // SAFETY: all pointers are valid for the call; the library rejects a context that is not established.
        self.gss.check(|minor| unsafe {
            (self.gss.gss_wrap)(
                minor,
                self.handle,
                0,
                0,
                &Buffer::borrowing(&NO_SECURITY_LAYER),
                null_mut(),
                &mut wrapped,
            )
        })?;
        Ok(self.gss.take_buffer(wrapped))
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        if !self.handle.is_null() {
            // SAFETY: it was made by the library, and no other reference is left.
            unsafe { (self.gss.gss_delete_sec_context)(&mut 0, &mut self.handle, null_mut()) };
        }
    }
}
