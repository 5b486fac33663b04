//! Links libFuzzer before all dependencies.
//!
//! numkong's library contains the programs with which its build probes the compiler. The linker
//! would take the `main` of one of those, and the target would end at once, with success.

fn main() {
    println!("cargo::rustc-link-lib=static=fuzzer");
}
