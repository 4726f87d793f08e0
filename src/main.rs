//! The program `outbox`.

fn main() -> std::process::ExitCode {
    ordered_outbox::cli_main()
}
