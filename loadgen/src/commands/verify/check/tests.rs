//! Bad histories, one for each guarantee, and good ones with a change.

use super::report::CheckReport;
use crate::commands::verify::history::{Entry, Op, OpRequest, OpResponse, Stat};
use ringkeeper_protocol::jute::WatcherEvent;

const GOOD: &str = include_str!("good.jsonl");
const FITS: &str = "every write is consistent with the preceding state";
const REASON: &str = "every failed write is consistent with the state";
const READS: &str = "reads return a state between the session's last seen zxid and the zxid of the response";
const LISTS: &str = "child lists match the preceding creates and deletes";
const WRITTEN: &str = "reads return only values that were written";
const BEFORE: &str = "a watch event arrives before any newer state is seen";
const ONCE: &str = "a watch fires once, and only for a matching change";

fn check(entries: &[Entry]) -> CheckReport {
    super::check_history(entries, true)
}

/// A history in progress: operations follow one another, and each takes one tick.
#[derive(Clone, Default)]
struct HistoryBuilder {
    entries: Vec<Entry>,
    now: u64,
}

fn node(path: &str, data: &str) -> OpRequest {
    OpRequest::Create { path: path.into(), data: data.into(), ephemeral: false, sequential: false }
}

fn lock(data: &str) -> OpRequest {
    OpRequest::Create { path: "/e".into(), data: data.into(), ephemeral: true, sequential: false }
}

fn set(path: &str, data: &str) -> OpRequest {
    OpRequest::Set { path: path.into(), data: data.into(), version: -1 }
}

fn set_at(version: i32) -> OpRequest {
    OpRequest::Set { path: "/a".into(), data: "a2".into(), version }
}

fn delete(path: &str) -> OpRequest {
    OpRequest::Delete { path: path.into(), version: -1 }
}

fn get(path: &str, watch: bool) -> OpRequest {
    OpRequest::Get { path: path.into(), watch }
}

fn exists(path: &str, watch: bool) -> OpRequest {
    OpRequest::Exists { path: path.into(), watch }
}

fn children(watch: bool) -> OpRequest {
    OpRequest::Children { path: "/a".into(), watch }
}

fn sync() -> OpRequest {
    OpRequest::Sync { path: "/a".into() }
}

fn stat(czxid: i64, mzxid: i64, version: i32) -> Stat {
    Stat { czxid, mzxid, pzxid: czxid, version, ..Stat::default() }
}

fn made(path: &str, zxid: i64) -> OpResponse {
    OpResponse::Created(path.into(), Some(stat(zxid, zxid, 0)))
}

/// Response to the create of the lock /e by a session.
fn locked(owner: i64, zxid: i64) -> OpResponse {
    OpResponse::Created("/e".into(), Some(Stat { owner, ..stat(zxid, zxid, 0) }))
}

/// The stat of /a, which was made at zxid 1.
fn changed(mzxid: i64, version: i32) -> OpResponse {
    OpResponse::Stat(stat(1, mzxid, version))
}

fn data(data: &str, mzxid: i64, version: i32) -> OpResponse {
    OpResponse::Data(data.into(), stat(1, mzxid, version))
}

/// Response with the children of /a, as of this zxid.
fn listed(names: &[&str], pzxid: i64) -> OpResponse {
    OpResponse::Children(names.iter().map(|name| (*name).to_owned()).collect(), Stat { pzxid, ..stat(1, 1, 0) })
}

impl HistoryBuilder {
    /// Starts with the node /a, which session 1 made at zxid 1.
    fn new() -> HistoryBuilder {
        HistoryBuilder::default().done(1, node("/a", "a1"), 1, made("/a", 1))
    }

    fn op(
        mut self,
        session: i64,
        request: OpRequest,
        answered: Option<(i64, i32)>,
        response: OpResponse,
    ) -> HistoryBuilder {
        self.now += 2;
        let ((zxid, err), returned) = (answered.unwrap_or_default(), answered.map(|_| self.now));
        let (client, called) = (session as u32, self.now - 1);
        self.entries.push(Entry::Op(Op { client, session, called, returned, zxid, err, request, response }));
        self
    }

    fn done(self, session: i64, request: OpRequest, zxid: i64, response: OpResponse) -> HistoryBuilder {
        self.op(session, request, Some((zxid, 0)), response)
    }

    fn failed(self, session: i64, request: OpRequest, zxid: i64, err: i32) -> HistoryBuilder {
        self.op(session, request, Some((zxid, err)), OpResponse::Nothing)
    }

    fn lost(self, session: i64, request: OpRequest) -> HistoryBuilder {
        self.op(session, request, None, OpResponse::Nothing)
    }

    /// Moves the start of the last operation to that of the first one, so that real time sets no order between them.
    fn at_once(mut self) -> HistoryBuilder {
        if let Some(Entry::Op(op)) = self.entries.last_mut() {
            op.called = 1;
        }
        self
    }

    fn event(mut self, session: i64, zxid: i64, kind: i32, path: &str) -> HistoryBuilder {
        self.now += 2;
        let (client, at, path) = (session as u32, self.now, path.into());
        self.entries.push(Entry::Event { client, session, at, zxid, kind, path });
        self
    }

    fn assert_valid(self) -> HistoryBuilder {
        let report = check(&self.entries);
        assert!(report.violations.is_empty(), "{:#?}", report.violations);
        self
    }

    /// Asserts that only this guarantee is broken, and that the proof contains `names`.
    fn breaks(self, guarantee: &str, names: &str) {
        let counts = check(&self.entries).counts;
        assert!(counts.len() == 1, "{counts:?}");
        self.breaks_also(guarantee, names);
    }

    /// Asserts that this guarantee is broken, perhaps among others, and that the proof contains `names`.
    fn breaks_also(self, guarantee: &str, names: &str) {
        let report = check(&self.entries);
        let proof = report.violations.iter().find(|reported| reported.starts_with(guarantee));
        assert!(proof.is_some_and(|proof| proof.contains(names)), "{guarantee}, {names}: {:#?}", report.violations);
    }
}

#[test]
fn write_must_be_consistent_with_the_prior_state() {
    HistoryBuilder::new().done(2, node("/a", "a2"), 2, made("/a", 2)).breaks(FITS, "already existed");
    HistoryBuilder::new().done(2, set("/a", "a2"), 2, changed(2, 2)).breaks(FITS, "from version 0 to 2");
    let at_version = OpRequest::Delete { path: "/a".into(), version: 3 };
    HistoryBuilder::new().done(2, at_version, 2, OpResponse::Nothing).breaks(FITS, "was at version 0");
    let gone = HistoryBuilder::new().done(2, delete("/a"), 2, OpResponse::Nothing);
    gone.done(2, node("/a/x", "x1"), 3, made("/a/x", 3)).breaks(FITS, "its parent did not exist");
    let with_child = HistoryBuilder::new().done(2, node("/a/x", "x1"), 2, made("/a/x", 2));
    with_child.done(2, delete("/a"), 3, OpResponse::Nothing).breaks(FITS, "it had a child");
}

#[test]
fn set_and_delete_must_match_the_existing_znode() {
    for (request, response, why) in [
        (set_at(3), changed(2, 1), "/a was at version 0"),
        (set("/b", "b1"), changed(2, 1), "/b did not exist"),
        (set("/a", "a2"), OpResponse::Stat(stat(0, 2, 1)), "/a was a different znode with the same path"),
        (delete("/b"), OpResponse::Nothing, "/b did not exist"),
    ] {
        HistoryBuilder::new().done(2, request, 2, response).breaks(FITS, why);
    }
    HistoryBuilder::new()
        .done(2, set_at(0), 2, changed(2, 1))
        .done(2, delete("/a"), 3, OpResponse::Nothing)
        .assert_valid();
}

#[test]
fn error_response_must_be_justified_by_the_state() {
    for (request, err) in
        [(delete("/a"), -101), (set_at(0), -103), (node("/b", "b1"), -110), (delete("/a"), -111), (set("/a", "a2"), -5)]
    {
        HistoryBuilder::new().failed(2, request, 1, err).breaks(REASON, "client 2");
    }
    let builder = HistoryBuilder::new().failed(2, node("/a", "a2"), 1, -110).failed(2, set_at(4), 1, -103);
    builder.failed(2, delete("/b"), 1, -101).assert_valid();
}

#[test]
fn multi_error_must_be_justified_by_its_failed_operation() {
    let multi = |version| OpRequest::Multi(vec![node("/b", "b1"), OpRequest::Check { path: "/a".into(), version }]);
    let failed = || OpResponse::Results(vec![OpResponse::Error(0), OpResponse::Error(-103)]);
    let builder = HistoryBuilder::new().op(2, multi(4), Some((1, -103)), failed()).assert_valid();
    builder.op(2, multi(0), Some((1, -103)), failed()).breaks(REASON, "check /a at version 0");
}

#[test]
fn a_read_is_not_older_than_what_the_session_has_seen() {
    // Another session may be behind.
    let builder =
        HistoryBuilder::new().done(1, set("/a", "a2"), 2, changed(2, 1)).done(2, get("/a", false), 1, data("a1", 1, 0));
    builder.assert_valid().done(1, get("/a", false), 2, data("a1", 1, 0)).breaks(READS, "set /a = a2");
}

#[test]
fn lost_acknowledged_write_is_a_violation() {
    // Without the sync, the server might not have had the write yet.
    HistoryBuilder::new()
        .done(2, sync(), 1, OpResponse::Nothing)
        .failed(2, get("/a", false), 1, -101)
        .breaks(READS, "create /a = a1");
    let builder = HistoryBuilder::new().done(1, node("/a/x", "x1"), 2, made("/a/x", 2)).done(
        1,
        children(false),
        2,
        listed(&["x"], 2),
    );
    builder.assert_valid().done(1, children(false), 2, listed(&[], 2)).breaks(LISTS, "/a/x is missing");
}

#[test]
fn read_value_must_come_from_an_accepted_write_to_that_znode() {
    HistoryBuilder::new().done(2, get("/a", false), 1, data("never", 1, 0)).breaks(WRITTEN, "no client wrote");
    let failed = HistoryBuilder::new().failed(1, set_at(5), 1, -103);
    failed.done(2, get("/a", false), 2, data("a2", 2, 1)).breaks_also(WRITTEN, "whose write was rejected");
    let elsewhere = HistoryBuilder::new().done(1, node("/b", "b1"), 2, made("/b", 2));
    elsewhere.done(2, get("/a", false), 2, data("b1", 2, 1)).breaks_also(WRITTEN, "which was written to another znode");
}

#[test]
fn writes_with_unknown_outcomes_may_have_replaced_a_znode() {
    let read = |builder: HistoryBuilder| {
        builder.lost(2, set("/a", "a3")).done(3, get("/a", false), 4, OpResponse::Data("a3".into(), stat(3, 4, 1)))
    };
    read(HistoryBuilder::new().lost(2, delete("/a")).lost(2, node("/a", "a2"))).assert_valid();
    read(HistoryBuilder::new()).breaks(READS, "czxid 0x3 is not that of");
}

#[test]
fn stat_must_match_an_actual_change() {
    for (path, zxid, reported, why) in [
        ("/a", 5, stat(1, 5, 1), "its mzxid 0x5 matches no change of this znode"),
        ("/a", 1, stat(7, 1, 0), "czxid 0x7 is not that of"),
        ("/a", 1, stat(1, 1, 4), "version 4, but"),
        ("/a", 1, stat(1, 2, 1), "mzxid 0x2 is newer than the zxid of the response"),
        ("/gone", 4, stat(3, 4, 0), "it had been deleted by"),
    ] {
        let builder = HistoryBuilder::new().done(1, set("/a", "a2"), 2, changed(2, 1));
        let builder =
            builder.done(1, node("/gone", "g1"), 3, made("/gone", 3)).done(1, delete("/gone"), 4, OpResponse::Nothing);
        let builder = builder.done(2, exists("/a", false), 1, changed(1, 0)).assert_valid();
        builder.done(2, exists(path, false), zxid, OpResponse::Stat(reported)).breaks(READS, why);
    }
}

#[test]
fn child_list_must_match_a_state_that_the_session_may_see() {
    for (session, zxid, response, why) in [
        (2, 2, listed(&["x", "y"], 2), "/a/y should not be listed"),
        (2, 1, listed(&["x"], 2), "the list is as of zxid 0x2, which is newer"),
        (1, 2, listed(&[], 1), "as of zxid 0x1, but the session had seen the change to /a/x"),
    ] {
        // Another session may be behind.
        let builder = HistoryBuilder::new().done(1, node("/a/x", "x1"), 2, made("/a/x", 2)).done(
            2,
            children(false),
            1,
            listed(&[], 1),
        );
        builder.assert_valid().done(session, children(false), zxid, response).breaks(LISTS, why);
    }
}

#[test]
fn write_with_unknown_outcome_applies_at_most_once_and_not_before_it_was_sent() {
    let lost = HistoryBuilder::new().lost(1, set("/a", "a2"));
    lost.clone().done(2, get("/a", false), 2, data("a1", 1, 0)).assert_valid();
    let seen = lost.done(2, get("/a", false), 2, data("a2", 2, 1)).assert_valid();
    seen.done(2, get("/a", false), 4, data("a2", 4, 2)).breaks_also(WRITTEN, "took effect at another zxid");
    let late = HistoryBuilder::new().done(1, node("/b", "b1"), 3, made("/b", 3)).lost(1, set("/a", "a2"));
    late.done(2, get("/a", false), 3, data("a2", 2, 1)).breaks(WRITTEN, "which is older than");
}

#[test]
fn ephemerals_disappear_exactly_when_their_session_closes() {
    let held =
        HistoryBuilder::new().done(1, lock("e1"), 2, locked(1, 2)).done(2, get("/a", false), 2, data("a1", 1, 0));
    // The session may have ended by itself, unless a later operation of it proves that it had not.
    let gone = held.failed(2, get("/e", false), 3, -101).assert_valid();
    gone.done(1, set("/a", "a2"), 4, changed(4, 1)).breaks(READS, "create ephemeral /e = e1");
    let closed =
        HistoryBuilder::new().done(1, lock("e1"), 2, locked(1, 2)).done(1, OpRequest::Close, 3, OpResponse::Nothing);
    let closed = closed.done(2, get("/a", false), 3, data("a1", 1, 0)).assert_valid();
    let still = OpResponse::Data("e1".into(), Stat { owner: 1, ..stat(2, 2, 0) });
    closed.done(2, get("/e", false), 3, still).breaks(READS, "closeSession");
}

#[test]
fn observed_set_with_unknown_outcome_keeps_a_znode_ephemeral() {
    let seen = OpResponse::Data("e2".into(), Stat { owner: 1, ..stat(2, 3, 1) });
    let builder = HistoryBuilder::new().done(1, lock("e1"), 2, locked(1, 2)).lost(3, set("/e", "e2"));
    let builder = builder.done(2, get("/e", false), 3, seen).done(1, OpRequest::Close, 4, OpResponse::Nothing);
    let builder = builder.done(2, set("/a", "a2"), 5, changed(5, 1)).failed(2, set("/e", "e3"), 5, -101);
    builder.done(2, lock("e4"), 6, locked(2, 6)).assert_valid();
}

#[test]
fn session_close_need_not_fire_a_watch_on_a_possibly_deleted_ephemeral() {
    // The delete was done at 3: before the next write of its session.
    let builder = HistoryBuilder::new().done(1, lock("e1"), 2, locked(1, 2)).lost(3, delete("/e"));
    let builder = builder.done(3, set("/a", "a2"), 4, changed(4, 1)).failed(2, exists("/e", true), 4, -101);
    builder.done(1, OpRequest::Close, 5, OpResponse::Nothing).done(2, set("/a", "a3"), 6, changed(6, 2)).assert_valid();
}

#[test]
fn session_must_not_expire_before_its_timeout() {
    let mut builder = HistoryBuilder::new();
    builder.entries.push(Entry::Session { client: 1, session: 1, at: 0, timeout_ms: 1_000, server: "s".into() });
    let mut early = builder.clone();
    early.entries.push(Entry::Expired { client: 1, session: 1, at: 999_000_000 });
    early.breaks("a session does not expire before its timeout", "create /a = a1");
    builder.entries.push(Entry::Expired { client: 1, session: 1, at: 1_001_000_000 });
    builder.assert_valid();
}

fn good() -> Vec<Entry> {
    GOOD.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Asserts that the check notices at least this share of all changes of a kind to the recorded history. Some make no
/// difference.
fn assert_detected(what: &str, share: f64, change: impl Fn(&mut Entry)) {
    let history = good();
    let (mut tried, mut caught) = (0, 0);
    for at in 0..history.len() {
        let mut changed = history.clone();
        change(&mut changed[at]);
        if changed[at] != history[at] {
            tried += 1;
            caught += u32::from(!check(&changed).violations.is_empty());
        }
    }
    assert!(tried >= 10, "{what}: {tried} places");
    assert!(f64::from(caught) >= share * f64::from(tried), "{what}: {caught} of {tried} were noticed");
}

#[test]
fn recorded_history_has_no_violations() {
    let report = check(&good());
    assert!(report.violations.is_empty() && report.done > 100 && report.events > 10, "{report:?}");
}

#[test]
fn mutations_of_a_recorded_history_are_detected() {
    assert_detected("a value that was read", 1.0, |entry| {
        if let Entry::Op(Op { response: OpResponse::Data(data, _), .. }) = entry {
            data.push('x');
        }
    });
    assert_detected("a version that was read", 1.0, |entry| {
        if let Entry::Op(Op { response: OpResponse::Data(_, stat), .. }) = entry {
            stat.version += 1;
        }
    });
    assert_detected("a name in a list", 1.0, |entry| {
        if let Entry::Op(Op { response: OpResponse::Children(names, _), .. }) = entry {
            drop(names.pop());
        }
    });
    assert_detected("a write that is forgotten", 0.9, |entry| {
        if let Entry::Op(op) = entry
            && op.is_ok()
            && matches!(op.request, OpRequest::Set { .. })
        {
            op.err = -103;
        }
    });
    assert_detected("a zxid that is too low", 0.9, |entry| {
        if let Entry::Op(op) = entry
            && op.is_ok()
            && op.request.is_write()
        {
            op.zxid -= 1;
        }
    });
    assert_detected("an event of another node", 1.0, |entry| {
        if let Entry::Event { path, .. } = entry {
            path.push('x');
        }
    });
}

// Histories with violations in their zxids and times alone.

#[test]
fn zxids_of_a_session_do_not_go_back() {
    let builder =
        HistoryBuilder::new().done(1, set("/a", "a2"), 2, changed(2, 1)).done(1, get("/a", false), 1, data("a1", 1, 0));
    builder.breaks_also("a session's zxids never decrease: client 1's get /a", "set /a = a2");
}

#[test]
fn writes_must_be_in_real_time_order() {
    let builder = HistoryBuilder::new().done(1, node("/c", "c1"), 5, made("/c", 5));
    builder.done(2, node("/b", "b1"), 4, made("/b", 4)).breaks("writes are in real-time order", "create /b = b1");
}

#[test]
fn two_writes_do_not_share_a_zxid() {
    let builder =
        HistoryBuilder::new().done(1, node("/c", "c1"), 5, made("/c", 5)).done(2, node("/b", "b1"), 5, made("/b", 5));
    builder.at_once().breaks("each write has a unique zxid", "create /c = c1");
}

#[test]
fn sync_must_catch_up_with_earlier_writes() {
    let builder =
        HistoryBuilder::new().done(1, set("/a", "a2"), 2, changed(2, 1)).done(2, sync(), 1, OpResponse::Nothing);
    assert!(super::check_history(&builder.entries, false).violations.is_empty());
    builder.breaks("sync() catches up with everything that any client has seen", "set /a = a2");
}

#[test]
fn sequence_numbers_rise() {
    let queued = |data: &str| OpRequest::Create {
        path: format!("/q/{data}-"),
        data: data.into(),
        ephemeral: false,
        sequential: true,
    };
    let builder = HistoryBuilder::new().done(1, queued("x"), 2, made("/q/x-0000000004", 2));
    let builder = builder.done(1, queued("y"), 3, made("/q/y-0000000005", 3)).assert_valid();
    let rise = "sequence numbers increase";
    builder.done(1, queued("z"), 4, made("/q/z-0000000005", 4)).breaks(rise, "create sequential /q/z- = z");
    HistoryBuilder::new().done(1, queued("x"), 2, made("/q/x-12", 2)).breaks(rise, "created /q/x-12");
}

#[test]
fn writes_of_a_session_take_effect_in_the_order_in_which_they_were_asked() {
    let builder = HistoryBuilder::new().done(1, node("/b", "b1"), 3, made("/b", 3));
    let order = "a session's writes take effect in order: client 1's create /c = c1 ";
    builder.clone().done(1, node("/c", "c1"), 2, made("/c", 2)).at_once().breaks_also(order, "create /b = b1");
    // A concurrent create of another session may come first.
    builder.done(2, node("/c", "c1"), 2, made("/c", 2)).at_once().assert_valid();
}

#[test]
fn error_response_must_be_as_current_as_a_write() {
    let builder = HistoryBuilder::new()
        .done(1, set("/a", "a2"), 5, changed(5, 1))
        .failed(2, node("/a", "a3"), 5, -110)
        .assert_valid();
    let current = "failed writes are in real-time order: client 2's create /a = a4";
    builder.failed(2, node("/a", "a4"), 4, -110).breaks_also(current, "was sent after");
}

#[test]
fn operation_after_session_close_is_a_violation() {
    let builder = HistoryBuilder::new().done(1, OpRequest::Close, 2, OpResponse::Nothing).assert_valid();
    let ended = "a closed session gets no further responses";
    builder.done(1, get("/a", false), 2, data("a1", 1, 0)).breaks(ended, "get /a");
}

// Histories with wrong or missing watch events.

#[test]
fn watch_must_fire_once_and_before_newer_data_is_read() {
    let read = |builder: HistoryBuilder| builder.done(2, get("/a", false), 2, data("a2", 2, 1));
    let idle = HistoryBuilder::new().done(2, get("/a", true), 1, data("a1", 1, 0));
    let watched = idle.clone().done(1, set("/a", "a2"), 2, changed(2, 1));
    read(watched.clone()).breaks(BEFORE, "get /a");
    let good = read(watched.event(2, 2, WatcherEvent::DATA_CHANGED, "/a")).assert_valid();
    good.event(2, 2, WatcherEvent::DATA_CHANGED, "/a").breaks(ONCE, "had already fired");
    idle.event(2, -1, WatcherEvent::DATA_CHANGED, "/a").breaks(ONCE, "no such change had happened");
}

#[test]
fn child_and_exists_watches_must_fire_before_newer_data_is_read() {
    let read = |builder: HistoryBuilder| builder.done(2, get("/a", false), 2, data("a1", 1, 0));
    let parent = HistoryBuilder::new().done(2, children(true), 1, listed(&[], 1)).done(
        1,
        node("/a/x", "x1"),
        2,
        made("/a/x", 2),
    );
    let absent =
        HistoryBuilder::new().failed(2, exists("/b", true), 1, -101).done(1, node("/b", "b1"), 2, made("/b", 2));
    for (watched, kind, path) in [(parent, WatcherEvent::CHILDREN_CHANGED, "/a"), (absent, WatcherEvent::CREATED, "/b")]
    {
        read(watched.clone()).breaks(BEFORE, &format!("change of {path} at 0x2"));
        read(watched.event(2, 2, kind, path)).assert_valid();
    }
}

#[test]
fn recreating_a_child_after_a_delete_with_unknown_outcome_fires_the_child_watch() {
    // The delete was done at 3: before the next write of its session.
    let builder = HistoryBuilder::new().done(1, node("/a/x", "x1"), 2, made("/a/x", 2)).lost(2, delete("/a/x"));
    let builder = builder.done(2, node("/b", "b1"), 4, made("/b", 4)).done(3, children(true), 4, listed(&[], 3));
    builder
        .done(1, node("/a/x", "x2"), 5, made("/a/x", 5))
        .event(3, 5, WatcherEvent::CHILDREN_CHANGED, "/a")
        .assert_valid();
}

#[test]
fn event_must_belong_to_the_first_change_after_the_watch() {
    let builder =
        HistoryBuilder::new().done(2, get("/a", true), 1, data("a1", 1, 0)).done(1, set("/a", "a2"), 2, changed(2, 1));
    let builder = builder.done(1, set("/a", "a3"), 3, changed(3, 2));
    builder.event(2, 3, WatcherEvent::DATA_CHANGED, "/a").breaks(ONCE, "another change came first");
    HistoryBuilder::new().event(2, 1, 9, "/a").breaks(ONCE, "unknown event type 9");
}

/// A server to which a client brings the watch of a missing node cannot know that the node came and went meanwhile.
#[test]
fn restored_exists_watch_may_miss_a_znode_created_and_deleted_meanwhile() {
    let read = |builder: HistoryBuilder, zxid| builder.done(2, get("/a", false), zxid, data("a1", 1, 0));
    let builder =
        HistoryBuilder::new().failed(2, exists("/b", true), 1, -101).done(1, node("/b", "b1"), 2, made("/b", 2));
    let (data, exist, child) = (Vec::new(), vec!["/b".to_owned()], Vec::new());
    let set_watches = OpRequest::SetWatches { since: 1, data, exist, child };
    let builder = builder.done(1, delete("/b"), 3, OpResponse::Nothing).done(2, set_watches, 3, OpResponse::Nothing);
    let builder = read(builder, 3).assert_valid().done(1, node("/b", "b2"), 4, made("/b", 4));
    read(builder, 4).breaks(BEFORE, "change of /b at 0x4");
}

#[test]
fn unexpected_child_with_a_non_ascii_name_is_reported() {
    // Each character has three bytes, so the last ten bytes begin inside the first one.
    HistoryBuilder::new().done(2, children(false), 1, listed(&["€€€€"], 1)).breaks(LISTS, "should not be listed");
}
