//! Stops a build for another operating system with one sentence, instead of compiler errors about missing system calls.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var("CARGO_CFG_TARGET_OS").is_ok_and(|system| system != "linux") {
        println!("cargo::error=Ringkeeper needs Linux: build and run it in a Linux container or virtual machine.");
    }
}
