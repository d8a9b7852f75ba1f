//! The state that queues keep about their consumers outside the kernel.

pub(crate) mod acknowledgement_timeouts;
pub(crate) mod internal;
pub(crate) mod reply_to;
pub(crate) mod session_window;
