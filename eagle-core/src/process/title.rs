//! The title of a process: what `ps` shows in place of its command line.
//!
//! Linux reads it from the process's own memory, where the arguments, followed by the environment, were placed when
//! the program started:
//!
//! ```text
//!   arg_start            arg_end = env_start                    env_end
//!   | "eagledb" 0 "--port" 0 "7000" 0 | "HOME=/root" 0 "LANG=C" 0 |
//! ```
//!
//! A title is written over them, as by `setproctitle` on BSD. If the last byte of the arguments is no longer zero, the
//! kernel assumes that the title continues in the environment (`proc_pid_cmdline`, fs/proc/base.c).

use procfs::FromRead;
use procfs::process::Stat;
use std::ffi::{OsStr, OsString, c_char};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

static IS_CLAIMED: AtomicBool = AtomicBool::new(false);

/// The memory that holds the title. Its previous content is lost for the program as well.
#[derive(Debug)]
pub struct TitleArea(&'static mut [u8]);

impl TitleArea {
    /// Takes over the memory of the arguments and of the environment, which is copied elsewhere. Call it once, while
    /// the process has one thread. Returns an error otherwise, and if the kernel does not say where that memory is, or
    /// names other memory.
    ///
    /// Afterwards [`std::env::args`] no longer returns the arguments.
    pub fn claim() -> io::Result<TitleArea> {
        let stat = Stat::from_file("/proc/self/stat").map_err(io::Error::other)?;
        let place = Place::of(&stat).ok_or_else(|| io::Error::other("no place for a title"))?;
        if place.threads != 1 {
            return Err(io::Error::other(
                "other threads may look at the environment",
            ));
        }
        if !holds_environment(&place) {
            return Err(io::Error::other("the environment is elsewhere"));
        }
        if IS_CLAIMED.swap(true, Ordering::Relaxed) {
            return Err(io::Error::other("the title is claimed already"));
        }
        let variables: Vec<(OsString, OsString)> = std::env::vars_os().collect();
        for (name, value) in &variables {
            move_variable(name, value);
        }
        // SAFETY: the kernel mapped these bytes, readable and writable, for as long as the process lives; the environment
        // was found in them, so they are this program's and not those of an emulator that runs it. The program has
        // reached them in two ways only: by the pointers of the environment, which lead elsewhere now, and by those to
        // the arguments, which `std::env::args` copies from: it would find bytes that end with a zero, since the last
        // one stays zero. There is no other thread that could be reading now, and nobody has claimed them before.
        let area = unsafe {
            std::slice::from_raw_parts_mut(
                std::ptr::with_exposed_provenance_mut::<u8>(place.start),
                place.len,
            )
        };
        area.fill(0);
        Ok(TitleArea(area))
    }

    /// Shows `title`, or as much of it as there is room for.
    pub fn show(&mut self, title: &str) {
        write(self.0, title.as_bytes());
    }
}

unsafe extern "C" {
    /// The pointers to the variables of the environment, with a null behind the last one (environ(7)).
    static mut environ: *const *const c_char;
}

/// Whether the environment is in that memory. Under an emulator (valgrind, qemu) it is not: then the kernel reports
/// the memory of the emulator itself.
fn holds_environment(place: &Place) -> bool {
    // SAFETY: the caller has seen that there is no other thread that could be changing the pointer, which is read by value,
    // or what it points to: it is null or an array as told above. The variable itself is not read.
    let first = unsafe {
        match environ.is_null() {
            true => std::ptr::null(),
            false => *environ,
        }
    };
    (place.start..place.start + place.len).contains(&first.addr())
}

/// Gives the environment its own copy of a variable.
fn move_variable(name: &OsStr, value: &OsStr) {
    // SAFETY: the caller has seen that there is no other thread, so nobody reads the environment meanwhile.
    unsafe { std::env::set_var(name, value) };
}

/// Writes the title to `area`, except for the last byte. The rest is filled with zeros.
fn write(area: &mut [u8], title: &[u8]) {
    let room = area.len() - 1;
    let len = title
        .iter()
        .position(|byte| *byte == 0)
        .unwrap_or(title.len())
        .min(room);
    area[..len].copy_from_slice(&title[..len]);
    area[len..].fill(0);
}

/// Where the kernel has put the arguments and the environment.
#[derive(Debug, PartialEq, Eq)]
struct Place {
    threads: i64,
    start: usize,
    len: usize,
}

impl Place {
    fn of(stat: &Stat) -> Option<Place> {
        let (start, arg_end) = (stat.arg_start?, stat.arg_end?);
        let (env_start, env_end) = (stat.env_start?, stat.env_end?);
        // If there were a gap between the two, it would belong to something else.
        let is_one = start < arg_end && arg_end == env_start && env_start < env_end;
        (start > 0 && is_one).then_some(Place {
            threads: stat.num_threads,
            start: start as usize,
            len: (env_end - start) as usize,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A line with these values in field 20 and from field 48 on.
    fn stat(threads: usize, area: [usize; 4]) -> Stat {
        let mut fields = vec![1; 49];
        fields[20 - 4] = threads;
        fields[48 - 4..52 - 4].copy_from_slice(&area);
        let fields: Vec<String> = fields.iter().map(usize::to_string).collect();
        Stat::from_read(format!("7 (a) b) S {}\n", fields.join(" ")).as_bytes()).unwrap()
    }

    #[test]
    fn the_place_is_read_from_the_kernels_line() {
        let place = |threads, start, len| {
            Some(Place {
                threads,
                start,
                len,
            })
        };
        assert_eq!(
            Place::of(&stat(3, [100, 150, 150, 400])),
            place(3, 100, 300)
        );
        for none in [
            [100, 150, 160, 400],
            [0, 0, 0, 0],
            [0, 150, 150, 400],
            [100, 150, 150, 150],
            [100, 90, 90, 400],
        ] {
            assert_eq!(Place::of(&stat(1, none)), None, "{none:?}");
        }
    }

    #[test]
    fn a_title_is_cut_where_the_room_ends() {
        let mut area = *b"eagledb\0--port\0";
        write(&mut area, b"short");
        assert_eq!(&area, b"short\0\0\0\0\0\0\0\0\0\0");
        write(&mut area, b"a title that is too long");
        assert_eq!(&area, b"a title that i\0");
        write(&mut area, b"a\0b");
        assert_eq!(&area, b"a\0\0\0\0\0\0\0\0\0\0\0\0\0\0");
        write(&mut area, b"");
        assert_eq!(&area, &[0; 15]);
    }

    #[test]
    fn a_process_with_threads_keeps_its_title() {
        let claimed = std::thread::spawn(|| TitleArea::claim().is_ok()).join();
        assert!(!claimed.unwrap());
    }
}
