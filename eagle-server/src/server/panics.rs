//! Keeps users' data out of the messages of panics.

use eagle_base::log::user_data;
use std::io::Write;

/// From now on, `hide-user-data-from-log` hides the text of a panic, and the expected panics of stemmers print nothing.
pub(super) fn filter_messages() {
    let print = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if eagle_search::text::is_stemming() {
            return;
        }
        let text = panic.to_string();
        let shown = user_data(&text);
        if shown == text {
            print(panic);
        } else if let Some(location) = panic.location() {
            let _ = writeln!(
                std::io::stderr(),
                "A thread panicked at {location}: {shown}"
            );
        }
    }));
}
