//! Derives the labels of measurements from the words in which their file names differ.

use itertools::Itertools;
use std::hash::Hash;

/// Returns a label for each file, given the workload and the stem of each.
///
/// `ringkeeper-writes-1`, `ringkeeper-writes-2` and `zookeeper-writes-1` of one workload are two repetitions of
/// `ringkeeper` and one of `zookeeper`: a number at the end counts repetitions, and words that all files of the
/// workload share are left out.
pub fn derive<W: Eq + Hash>(files: &[(W, impl AsRef<str>)]) -> Vec<String> {
    let stems = files.iter().map(|(workload, stem)| (workload, split_words(stem.as_ref()))).into_group_map();
    files.iter().map(|(workload, stem)| strip_common_words(&split_words(stem.as_ref()), &stems[workload])).collect()
}

/// Removes the words that all names share at the front and at the back. Keeps all words if any name would become empty.
fn strip_common_words(name: &[&str], names: &[Vec<&str>]) -> String {
    let prefix_len =
        (0..name.len()).take_while(|index| names.iter().all(|other| other.get(*index) == Some(&name[*index]))).count();
    let from_end = |words: &[&str], index: usize| words.iter().rev().nth(index).map(|word| (*word).to_owned());
    let suffix_len = (0..name.len())
        .take_while(|index| names.iter().all(|other| from_end(other, *index) == from_end(name, *index)))
        .count();
    if names.iter().any(|words| words.len() <= prefix_len + suffix_len) {
        return name.join("-");
    }
    name[prefix_len..name.len() - suffix_len].join("-")
}

/// Splits a name into words, without the number of the repetition.
fn split_words(stem: &str) -> Vec<&str> {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let unnumbered = match stem.rsplit_once(['-', '_', '.', ' ']) {
        Some((name, number)) if is_number(number) && !name.is_empty() => name,
        _ => stem,
    };
    unnumbered.split(['-', '_']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_derived_from_the_differing_parts_of_file_names() {
        let files = [
            ("w", "ringkeeper-writes1x1-1"),
            ("w", "ringkeeper-writes1x1-2"),
            ("w", "zookeeper-writes1x1-1"),
            ("r", "ringkeeper-reads1x1-1"),
            ("r", "zookeeper-reads1x1-1"),
            ("k", "failover-zookeeper-tuned-kill-1"),
            ("k", "failover-zookeeper-kill-12"),
            ("k", "failover-ringkeeper-kill-12"),
            ("p", "zookeeper-tuned-pause"),
            ("p", "zookeeper-pause"),
        ];
        let labels = derive(&files);
        assert_eq!(labels[..5], ["ringkeeper", "ringkeeper", "zookeeper", "ringkeeper", "zookeeper"]);
        assert_eq!(labels[5..8], ["zookeeper-tuned", "zookeeper", "ringkeeper"]);
        assert_eq!(labels[8..], ["zookeeper-tuned-pause", "zookeeper-pause"], "nothing would be left of the latter");
    }

    #[test]
    fn names_without_a_pattern_are_their_own_label() {
        assert_eq!(derive(&[("w", "a"), ("w", "b")]), ["a", "b"]);
        assert_eq!(derive(&[("w", "run-1"), ("w", "run-2")]), ["run", "run"]);
        assert_eq!(derive(&[("w", "1"), ("w", "2")]), ["1", "2"]);
        assert_eq!(derive(&[("w", "depth64"), ("w", "depth16")]), ["depth64", "depth16"]);
        assert_eq!(derive(&[("w", "depth64")]), ["depth64"]);
        assert_eq!(derive(&[("w", ""), ("w", "é-1")]), ["", "é"]);
    }
}
