//! The libFuzzer program for [`ringkeeper_fuzz::peer`].

#![no_main]

use ringkeeper_fuzz::{peer, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(peer::seeds), |input: &[u8]| {
    peer::run(input);
});
