//! The heap of the process.

/// Returns free memory of the heap to the operating system. Threads that allocate meanwhile may have to wait, so call
/// it rarely.
pub fn give_back_heap() {
    #[cfg(target_env = "gnu")]
    // SAFETY: may be called at any time, from any thread.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// From now on, large blocks go back to the operating system when they are freed. Otherwise glibc lets each thread keep up to
/// 64 MiB at the end of its heap, which [`give_back_heap`] does not reach.
pub fn keep_heap_small() {
    #[cfg(target_env = "gnu")]
    // SAFETY: may be called at any time, from any thread.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 4 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 4 << 20);
    }
}
