//! Parses the responses to four-letter words that have one field per line.

use std::str::FromStr;

/// The names and values in a response to `srvr`, `mntr` or `envi`, without surrounding whitespace. Lines without the
/// separator are skipped.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Fields<'a>(Vec<(&'a str, &'a str)>);

impl<'a> Fields<'a> {
    /// Parses a response to `srvr`, with lines such as `Mode: leader`.
    pub fn from_srvr(response: &'a str) -> Fields<'a> {
        Fields::parse(response, ':')
    }

    /// Parses a response to `mntr`, with a tab between name and value. Names keep their prefix `zk_`.
    pub fn from_mntr(response: &'a str) -> Fields<'a> {
        Fields::parse(response, '\t')
    }

    /// Parses a response to `envi`, with lines such as `os.name=Linux`.
    pub fn from_envi(response: &'a str) -> Fields<'a> {
        Fields::parse(response, '=')
    }

    fn parse(response: &'a str, separator: char) -> Fields<'a> {
        let fields = response.lines().filter_map(|line| line.split_once(separator));
        Fields(fields.map(|(name, value)| (name.trim(), value.trim())).collect())
    }

    /// Returns all names and values, in the order of the response.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&'a str, &'a str)> {
        self.0.iter().copied()
    }

    /// Returns the value of a field; the last one if the name is repeated.
    pub fn get(&self, name: &str) -> Option<&'a str> {
        self.iter().rfind(|(field, _)| *field == name).map(|(_, value)| value)
    }

    /// Returns the value of a field as a number; `None` if it is missing or does not parse as a `T`.
    pub fn number<T: FromStr>(&self, name: &str) -> Option<T> {
        self.get(name)?.parse().ok()
    }

    /// Returns `leader`, `follower`, `observer`, `standalone` or `read-only`; `None` if the server is not serving.
    pub fn mode(&self) -> Option<&'a str> {
        self.get("Mode").or_else(|| self.get("zk_server_state"))
    }

    /// Returns the server's last zxid, which only `srvr` reports.
    pub fn zxid(&self) -> Option<u64> {
        u64::from_str_radix(self.get("Zxid")?.trim_start_matches("0x"), 16).ok()
    }

    /// Returns the server's version with its build information. The name of this field differs between products.
    pub fn version(&self) -> Option<&'a str> {
        self.iter().find(|(name, _)| name.ends_with("version")).map(|(_, value)| value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn srvr_and_mntr_are_parsed() {
        let version = "3.8.0-x, built on 2024-12-29 17:54 UTC";
        let srvr = format!("Zookeeper version: {version}\nZxid: 0x50000000a\nMode: leader\r\nNode count: 9\n");
        let fields = Fields::from_srvr(&srvr);
        assert_eq!((fields.version(), fields.mode()), (Some(version), Some("leader")));
        assert_eq!((fields.zxid(), fields.number("Node count")), (Some(0x5_0000_000a), Some(9)));
        assert_eq!(Fields::from_srvr("ClickHouse Keeper version: v25.3\n").version(), Some("v25.3"));

        let mntr = format!("zk_version\t{version}\nzk_server_state\tfollower\nzk_avg_latency\t1.5\n");
        let fields = Fields::from_mntr(&mntr);
        assert_eq!((fields.version(), fields.mode(), fields.zxid()), (Some(version), Some("follower"), None));
        assert_eq!((fields.number("zk_avg_latency"), fields.number::<u64>("zk_avg_latency")), (Some(1.5), None));
    }
}
