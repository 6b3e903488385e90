//! The allocator of the program `weft`. The test program of the cases and the benches include this
//! file too, so that they use memory as a user's controller does.

use std::ffi::c_long;

use mimalloc::sys;

/// A controller holds hundreds of small blocks for each pod, and its threads free each other's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Sets the options that the environment does not.
pub(crate) fn configure() {
    for (variable, option, value) in OPTIONS {
        if std::env::var_os(variable).is_none() {
            mimalloc::option_set(option, value);
        }
    }
}

/// Options of the allocator, each with the variable that overrides it.
const OPTIONS: [(&str, sys::mi_option_t, c_long); 2] = [
    // Milliseconds for which freed memory stays resident. With the default of a second, the garbage
    // of all phases of a start adds up. With 0, a start has twice as many page faults.
    ("MIMALLOC_PURGE_DELAY", sys::mi_option_purge_delay, 10),
    // Never: so the compiler's thread can fill the gaps that northd's first transaction leaves.
    (
        "MIMALLOC_PAGE_RECLAIM_ON_FREE",
        sys::mi_option_page_reclaim_on_free,
        -1,
    ),
];
