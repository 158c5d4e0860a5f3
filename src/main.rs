//! The `eagledb` binary. Everything it does lives in `eagle-server`.
fn main() -> std::process::ExitCode {
    let build = eagle_base::build::Build {
        commit: option_env!("BUILD_COMMIT"),
        slow_profile: option_env!("BUILD_SLOW_PROFILE"),
    };
    build.record();
    eagle_server::main()
}
