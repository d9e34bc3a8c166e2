//! The libFuzzer program for [`ringkeeper_fuzz::certificates`].

#![no_main]

use ringkeeper_fuzz::{certificates, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(certificates::seeds), |input: &[u8]| {
    certificates::run(input);
});
