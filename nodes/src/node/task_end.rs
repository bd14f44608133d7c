//! Detects the exit of a task that must run forever.

use tokio::sync::watch;

/// Reports the task's exit on drop, so that it also covers a panic.
pub(super) struct TaskEndNotice {
    pub name: &'static str,
    pub ended: watch::Sender<Option<&'static str>>,
}

impl Drop for TaskEndNotice {
    fn drop(&mut self) {
        self.ended.send_replace(Some(self.name));
    }
}
