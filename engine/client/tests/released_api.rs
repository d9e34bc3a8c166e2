//! Uses the public items of each release as a program of that time does. Add to this file, but change nothing in it.

#![allow(deprecated, reason = "the former names are the subject")]

use ringkeeper_client::path::{self, PathError};
use ringkeeper_client::watches::{Batch, Removal, Watch, Watches};
use ringkeeper_client::{
    Acl, AddressError, Change, Child, Client, CreateMode, Deletion, Error, Event, EventKind, HostList, Login, Options,
    Stat, State, Tls, Trouble, address_name, brief, code, code_message, four_letter,
};
use std::io::{self, Read, Write};
use std::net::TcpListener;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn released_probe_api_works_under_its_former_names() {
    use Trouble::*;
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let server = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            if stream.read_exact(&mut [0; 4]).is_ok() {
                stream.write_all(b"srvr is not executed because it is not in the whitelist.\n").unwrap();
            }
        }
    });
    let response = four_letter::ask(server, "srvr", TIMEOUT).unwrap();
    assert_eq!(four_letter::ask_over(None, ("", server), "srvr", TIMEOUT).unwrap(), response);
    assert!(four_letter::is_refused(&response));
    assert_eq!((Trouble::of(&response), Trouble::at(server, TIMEOUT)), (Some(NotAllowed), Some(NotAllowed)));
    assert_eq!(Trouble::of_failure(&io::ErrorKind::TimedOut.into(), server, TIMEOUT), None);
    match Trouble::of_silence(server, TIMEOUT) {
        Foreign => assert_eq!(Tls.brief(), "speaks TLS"),
        other @ (NotServing(_) | TooManyConnections | Tls | NotAllowed) => panic!("{other}"),
    }
    assert_eq!(brief(&io::Error::from_raw_os_error(2)), "No such file or directory");
}

#[test]
fn options_are_a_struct_literal() {
    let (servers, login) = (HostList::parse("a:1").unwrap(), Some(Login::new(|host| Err(host.to_owned()))));
    let options = Options { servers, timeout: TIMEOUT, read_only: true, patience: TIMEOUT * 2, tls: None, login };
    assert_eq!(options.connection_timeout(), TIMEOUT * 2);
    assert_eq!(Options::new(options.servers).with_connection_timeout(TIMEOUT).patience, TIMEOUT);
}

#[expect(dead_code, reason = "only has to compile")]
fn calls(options: Options, config: std::sync::Arc<rustls::ClientConfig>) -> Result<(), Error> {
    let servers = &options.servers;
    let _ = (servers.chroot(), servers.hosts(), servers.names(), servers.resolve(), address_name("a", 1));
    let client: Client = Client::open(options, |Event { kind: _, state: _, path: _, zxid: _ }| ());
    let _ = (client.state().is_alive(), client.state().is_connected(), client.state().event_name());
    let _ = (client.server(), client.session_id(), client.timeout(), Tls::new(config), EventKind::from_wire(1));
    let acl = [Acl::open(), Acl { perms: 1, scheme: String::new(), id: String::new() }];
    let _: [(); 10] = [
        client.wait_connected(TIMEOUT)?,
        client.add_auth("digest", b"")?,
        client.delete("/a", -1)?,
        client.sync("/a")?,
        client.add_watch("/a", true)?,
        client.remove_watches("/a", Removal::Any, true)?,
        client.lead(1)?,
        client.send_away(1)?,
        client.delete_recursive("/a", 1)?,
        client.close(),
    ];
    let change = Change { joining: None, leaving: None, members: None };
    let _: [(Option<Vec<u8>>, Stat); 3] =
        [client.get_data("/a", true)?, client.config(true)?, client.reconfigure(&change, -1)?];
    let _: [Option<Stat>; 3] =
        [client.exists("/a", true)?, client.set_data("/a", b"", -1).ok(), client.set_acl("/a", &acl, -1).ok()];
    let _: [Vec<String>; 4] =
        [client.children("/a", true)?.0, client.ephemerals("/")?, client.subtree("/")?, client.list_recursive("/", 1)?];
    let _: (String, Vec<Acl>) = (client.create("/a", None, &acl, CreateMode::Persistent)?, client.acl("/a")?.0);
    let _: (i32, Vec<(String, String)>) = (client.all_children_number("/")?, client.who_am_i()?);
    let Deletion { found: _, refused: _ } = client.delete_subtree("/a", 1)?;
    let Child { name: _, stat: _, data: _ } = client.children_with_data("/a")?[0];
    let _ = (path::validate("/"), path::validate_sequential("/"), path::child("/", "a"));
    let _ = (path::to_server("", "/"), path::to_client("", "/"), code_message(0), Error::refused(0, None).code());
    let mut watches = Watches::default();
    watches.add(Watch::Data, "/a");
    watches.fired(EventKind::None, "/a");
    let _ = (watches.has(Removal::Any, "/a"), watches.remove(Removal::Any, "/a"));
    let Batch { data: _, exist: _, children: _, persistent: _, recursive: _ } = watches.batches(1)[0];
    use code::*;
    let _ = [SYSTEM_ERROR, CONNECTION_LOSS, MARSHALLING_ERROR, UNIMPLEMENTED, BAD_ARGUMENTS, NEW_CONFIG_NO_QUORUM];
    let _ = [RECONFIG_IN_PROGRESS, NO_NODE, NO_AUTH, BAD_VERSION, NO_CHILDREN_FOR_EPHEMERALS, NODE_EXISTS, NOT_EMPTY];
    let _ = [SESSION_EXPIRED, INVALID_ACL, AUTH_FAILED, NOT_READ_ONLY, NO_WATCHER, RECONFIG_DISABLED, QUOTA_EXCEEDED];
    Err(Error::refused(THROTTLED_OP, None))
}

/// The items that the two releases of 0.2.0 have added.
#[expect(dead_code, reason = "only has to compile")]
fn calls_of_0_2_0(options: Options, stream: std::net::TcpStream) -> Result<(), Box<dyn std::error::Error>> {
    use four_letter::{Fields, is_not_allowed, is_not_serving, send_command, send_command_on, send_command_tls};
    use ringkeeper_client::{DEFAULT_PORT, MultiError, Op, OpResult, ProbeError, io_error_message, rustls};
    #[expect(unused_imports, reason = "only has to exist")]
    use ringkeeper_client::{DigestMd5Login, Initiator, ReadError};

    let client: Client = Client::try_open(options.with_session_timeout(TIMEOUT), |_| ())?;
    let _: [(); 3] = [client.transfer_leadership(1)?, client.shed_clients(1)?, client.finalize_upgrade()?];
    let ops = [
        Op::Create { path: "/a", data: None, acl: &[], mode: CreateMode::Persistent },
        Op::Delete { path: "/a", version: -1 },
        Op::SetData { path: "/a", data: b"", version: -1 },
        Op::Check { path: "/a", version: -1 },
    ];
    let _: bool = match client.multi(&ops) {
        Ok(results) => matches!(
            results[..],
            [OpResult::Created(_), OpResult::Deleted, OpResult::DataSet(Stat { .. }), OpResult::Checked]
        ),
        Err(MultiError::Operation { index, error: _ }) => ops[index].path().is_empty(),
        Err(error @ MultiError::Request(_)) => Error::from(error).is_connection_loss(),
    };

    let server = std::net::SocketAddr::from(([127, 0, 0, 1], DEFAULT_PORT));
    let _: Option<rustls::ClientConfig> = None;
    let [response, ..]: [String; 4] = [
        send_command(server, "srvr", TIMEOUT)?,
        send_command_tls(None, ("", server), "srvr", TIMEOUT)?,
        send_command_on(stream, "srvr", 1)?,
        io_error_message(&io::ErrorKind::TimedOut.into()),
    ];
    let _: [bool; 2] = [is_not_allowed(&response), is_not_serving(&response)];
    for fields in [Fields::from_srvr(&response), Fields::from_mntr(&response), Fields::from_envi(&response)] {
        let _: (Option<&str>, Option<u64>) = (fields.get("a"), fields.number("a"));
        let _: Option<(&str, &str)> = fields.iter().next_back();
    }
    let _: [Option<ProbeError>; 3] = [
        ProbeError::from_srvr(&response),
        ProbeError::probe(server, TIMEOUT),
        ProbeError::from_io_error(&io::ErrorKind::TimedOut.into(), server, TIMEOUT),
    ];
    let _: &str = ProbeError::from_empty_response(server, TIMEOUT).summary();
    Ok(())
}

/// A new variant would break exhaustive matches.
#[expect(dead_code, reason = "only has to compile")]
fn variants(error: Error, state: State, kind: EventKind, mode: CreateMode, watch: Watch, removal: Removal) {
    use {CreateMode as M, EventKind as K};
    match error {
        Error::Refused { code: _, path: _ } | Error::NoServer { path: _, tried: _ } => {}
        Error::ConnectionLost { path: _ } | Error::SessionExpired | Error::AuthFailed | Error::Closed => {}
        Error::Path(PathError::Empty | PathError::Relative | PathError::Trailing) => {}
        Error::Path(PathError::Name { path: _, reason: _, at: _ }) | Error::Protocol(_) | Error::Mismatch => {}
        Error::Address(AddressError::NoHost(_) | AddressError::Port(_) | AddressError::Chroot(_)) => {}
    }
    let (State::Connecting
    | State::Connected
    | State::ConnectedReadOnly
    | State::Closed
    | State::Expired
    | State::AuthFailed) = state;
    let (K::None
    | K::NodeCreated
    | K::NodeDeleted
    | K::NodeDataChanged
    | K::NodeChildrenChanged
    | K::DataWatchRemoved
    | K::ChildWatchRemoved
    | K::PersistentWatchRemoved) = kind;
    let (M::Persistent
    | M::PersistentSequential
    | M::Ephemeral
    | M::EphemeralSequential
    | M::Container
    | M::Ttl(_)
    | M::SequentialTtl(_)) = mode;
    let (Watch::Data | Watch::Exist | Watch::Children | Watch::Persistent | Watch::PersistentRecursive) = watch;
    let (Removal::Children | Removal::Data | Removal::Any | Removal::Persistent | Removal::PersistentRecursive) =
        removal;
}
