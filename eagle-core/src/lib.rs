//! EagleDB storage engine.

// A lock-free read that has waited too long, and a writer that needs a shared slot for itself, give up by unwinding
// (`store::SlotHeld`, `store::SlotShared`). With `panic = "abort"` contention would end the process.
#[cfg(panic = "abort")]
compile_error!(
    "eagle-core unwinds to retry a command, so it must be built with panic = \"unwind\""
);

#[cfg(not(target_os = "linux"))]
compile_error!("EagleDB needs Linux. On another system, build and run it in a container");

pub mod bits;
#[cfg(not(loom))]
pub mod pmem;
#[cfg(not(loom))]
pub mod process;
pub mod resp;
#[cfg(not(loom))]
pub mod store;
/// What the model checks of the table need of the store.
#[cfg(all(loom, test))]
mod store {
    #[expect(dead_code, reason = "the models use a part of the table")]
    pub(crate) mod dash;
    #[expect(dead_code, reason = "the models use a part of it")]
    pub(crate) mod error;
}
pub mod sync;
pub mod text;
