//! The thread that compiles.
//!
//! The allocator keeps some MiB of partly used pages for each thread that has compiled. So
//! compilations do not use the runtime's pool, which hands each to another of its idle threads.

use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

/// See the [module](self). The runtime serves only as a pool of one thread.
#[derive(Default)]
pub(super) struct Worker(Option<Runtime>);

impl Worker {
    /// Starts a job, after the earlier ones have ended.
    pub(super) fn spawn<T: Send + 'static>(
        &mut self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let runtime = self.0.get_or_insert_with(|| {
            let mut builder = Builder::new_current_thread();
            builder.max_blocking_threads(1).thread_name("compiler");
            let built = builder.thread_keep_alive(IDLE_MAX).build();
            built.expect("a runtime without IO needs nothing from the system")
        });
        runtime.spawn_blocking(job)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which is not allowed in a task.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Time without a job after which the thread ends.
const IDLE_MAX: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_jobs_run_on_one_other_thread_even_after_a_panic() {
        let (mut worker, thread) = (Worker::default(), || std::thread::current().id());
        let first = worker.spawn(thread).await.unwrap();
        assert_ne!(first, thread());
        let failed = worker.spawn(|| panic!("on purpose")).await;
        assert!(failed.is_err_and(|it| it.is_panic()));
        for job in [(); 8].map(|()| worker.spawn(thread)) {
            assert_eq!(job.await.unwrap(), first);
        }
    }
}
