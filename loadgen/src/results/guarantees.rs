//! Display names of the guarantees that `verify` checks.

/// Names of rules in JSON, which are released and must stay, with their names in text and HTML.
const DISPLAY_NAMES: &[(&str, &str)] = &[
    ("a session's zxids never go back", "a session's zxids never decrease"),
    ("a session that has ended does nothing more", "a closed session gets no further responses"),
    ("each write has a zxid of its own", "each write has a unique zxid"),
    (
        "after a sync nothing is older than what was seen before it",
        "sync() catches up with everything that any client has seen",
    ),
    ("refusals are as current as writes", "failed writes are in real-time order"),
    ("sequence numbers rise", "sequence numbers increase"),
    ("a session lives as long as it is heard", "a session does not expire before its timeout"),
    ("what is read was written", "reads return only values that were written"),
    ("every write fits what was there", "every write is consistent with the preceding state"),
    ("every refusal has a reason", "every failed write is consistent with the state"),
    (
        "reads show the state at some point between what the session has seen and the answer",
        "reads return a state between the session's last seen zxid and the zxid of the response",
    ),
    ("lists of children are what was created and not deleted", "child lists match the preceding creates and deletes"),
    ("a watch fires before anything newer is seen", "a watch event arrives before any newer state is seen"),
    ("a watch fires once, and for a reason", "a watch fires once, and only for a matching change"),
];

/// Replaces the JSON names of rules in a text by their display names.
pub fn with_display_names(text: &str) -> String {
    DISPLAY_NAMES.iter().fold(text.to_owned(), |text, &(name, display_name)| text.replace(name, display_name))
}
