//! The libFuzzer program for [`ringkeeper_fuzz::client`].

#![no_main]

use ringkeeper_fuzz::{client, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(client::seeds), |input: &[u8]| {
    client::run(input);
});
