//! Messages to systemd, for units with `Type=notify`.

use sd_notify::NotifyState;
use std::io;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub enum ServiceState {
    /// The start must not time out within `time_left`.
    Starting {
        time_left: Duration,
    },
    Ready,
    Stopping,
    Unchanged,
}

/// Sends the state, and the line that `systemctl status` shows. Does nothing without the variable `NOTIFY_SOCKET`.
pub fn notify(state: ServiceState, status: &str) -> io::Result<()> {
    // A line feed would begin another field.
    let status = status.replace('\n', " ");
    let mut message = vec![NotifyState::Status(&status)];
    message.extend(match state {
        ServiceState::Starting { time_left } => {
            Some(NotifyState::ExtendTimeoutUsec(u32::try_from(time_left.as_micros()).unwrap_or(u32::MAX)))
        }
        ServiceState::Ready => Some(NotifyState::Ready),
        ServiceState::Stopping => Some(NotifyState::Stopping),
        ServiceState::Unchanged => None,
    });
    sd_notify::notify(&message)
}
