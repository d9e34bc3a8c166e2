//! The libFuzzer program for [`ringkeeper_fuzz::sasl`].

#![no_main]

use ringkeeper_fuzz::{sasl, write_seeds};

libfuzzer_sys::fuzz_target!(init: write_seeds(sasl::seeds), |input: &[u8]| {
    sasl::run(input);
});
