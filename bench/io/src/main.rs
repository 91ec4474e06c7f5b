//! The part `io`, with the shipped subjects alone.

fn main() -> std::process::ExitCode {
    synod_bench_io::Subjects::default().compare()
}
