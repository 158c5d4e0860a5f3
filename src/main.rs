//! The `eagledb` binary. Everything it does lives in `eagle-server`.

/// The budget of a command reads its counts.
#[global_allocator]
static ALLOCATOR: eagle_core::process::CountingAllocator =
    eagle_core::process::CountingAllocator::NEW;

fn main() -> std::process::ExitCode {
    let build = eagle_base::build::Build {
        commit: option_env!("BUILD_COMMIT"),
        slow_profile: option_env!("BUILD_SLOW_PROFILE"),
    };
    build.record();
    eagle_server::main()
}
