//! Methods under the names under which they were released earlier. Programs written against them
//! keep compiling. Types have their earlier names beside the present ones, in their modules.

use core::time::Duration;

use synod_core::Status;

use crate::stream::StreamConfigBuilder;
use crate::{ConfigBuilder, Handle, WaitError};

impl Handle {
    #[deprecated(note = "renamed to `wait_for_status`")]
    #[allow(missing_docs, clippy::missing_errors_doc)]
    pub async fn wait(
        &self,
        condition: impl FnMut(&Status) -> bool,
        within: Duration,
    ) -> Result<Status, WaitError> {
        self.wait_for_status(condition, within).await
    }
}

impl ConfigBuilder {
    #[deprecated(note = "renamed to `snapshot_chunk_bytes`")]
    #[allow(missing_docs)]
    pub const fn piece_bytes(self, bytes: usize) -> Self {
        self.snapshot_chunk_bytes(bytes)
    }

    #[deprecated(note = "renamed to `max_response_bytes`")]
    #[allow(missing_docs)]
    pub const fn max_answer_bytes(self, bytes: usize) -> Self {
        self.max_response_bytes(bytes)
    }
}

impl StreamConfigBuilder {
    #[deprecated(note = "renamed to `max_pending_handshakes`")]
    #[allow(missing_docs)]
    pub const fn max_strangers(self, count: usize) -> Self {
        self.max_pending_handshakes(count)
    }
}
