//! Timers and yields behave alike on both runtimes.

mod available;
#[path = "../../../tests/harness/src/skip.rs"]
mod skip;

use ringkeeper_runtime::{Executor, sleep, spawn_local, yield_now, yield_to_io};
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

/// More than glommio keeps outside its timing wheel, and than fit into its rings.
const TASKS: u64 = 1000;
/// Elapses only if a test fails.
const TIMEOUT: Duration = Duration::from_secs(30);

fn on_each_runtime<F: Future<Output = ()> + 'static>(name: &str, test: fn() -> F) {
    for runtime in available::runtimes(name) {
        let result = Executor::start(runtime, "test", test).expect("an executor").join();
        assert!(result.is_ok(), "failed on {runtime:?}");
    }
}

#[test]
fn each_of_many_timers_wakes_its_task_once_and_not_early() {
    on_each_runtime("many timers", || async {
        let sleeper = |number| async move {
            let (time, started) = (Duration::from_micros(20_000 + number * 37), Instant::now());
            let (mut timer, mut polls) = (pin!(sleep(time)), 0);
            poll_fn(|cx| {
                polls += 1;
                timer.as_mut().poll(cx)
            })
            .await;
            assert!(started.elapsed() >= time);
            assert_eq!(polls, 2);
        };
        let tasks: Vec<_> = (0..TASKS).map(|number| spawn_local(sleeper(number))).collect();
        for task in tasks {
            task.await;
        }
    });
}

#[test]
fn cancelled_timer_keeps_no_waker_however_often_it_was_polled() {
    struct Unused;
    impl Wake for Unused {
        fn wake(self: Arc<Self>) {
            panic!("the timer was cancelled");
        }
    }
    on_each_runtime("a cancelled timer", || async {
        let task = Arc::new(Unused);
        {
            let (waker, mut timer) = (Waker::from(Arc::clone(&task)), pin!(sleep(TIMEOUT)));
            for _ in 0..3 {
                assert!(timer.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
            }
        }
        assert_eq!(Arc::strong_count(&task), 1);
    });
}

#[test]
fn short_timer_does_not_wait_for_a_long_one_that_was_set_first() {
    on_each_runtime("the order of timers", || async {
        let expired = Rc::new(RefCell::new(Vec::new()));
        let start = |time| {
            let expired = Rc::clone(&expired);
            spawn_local(async move {
                sleep(time).await;
                expired.borrow_mut().push(time);
            })
        };
        let long = start(TIMEOUT);
        yield_to_io().await;
        start(Duration::ZERO).await;
        yield_to_io().await;
        assert_eq!(*expired.borrow(), [Duration::ZERO]);
        long.cancel().await;
    });
}

#[test]
fn timer_expires_after_an_earlier_one_was_cancelled_and_before_a_later_one() {
    on_each_runtime("a cancelled timer", || async {
        let has_timed_out = Rc::new(Cell::new(false));
        let flag = Rc::clone(&has_timed_out);
        let _long = spawn_local(async move {
            sleep(TIMEOUT).await;
            flag.set(true);
        });
        yield_to_io().await;
        let cancelled = spawn_local(sleep(Duration::from_millis(20)));
        yield_to_io().await;
        cancelled.cancel().await;
        sleep(Duration::from_millis(50)).await;
        yield_to_io().await;
        assert!(!has_timed_out.get());
    });
}

#[test]
fn tasks_that_only_yield_do_not_starve_timers() {
    on_each_runtime("tasks that only yield", || async {
        let (is_done, deadline) = (Rc::new(Cell::new(false)), Instant::now() + TIMEOUT);
        let spin = |is_done: Rc<Cell<bool>>| async move {
            while !is_done.get() {
                assert!(Instant::now() < deadline, "the timer has not expired");
                yield_now().await;
            }
        };
        let tasks: Vec<_> = (0..TASKS).map(|_| spawn_local(spin(Rc::clone(&is_done)))).collect();
        sleep(Duration::from_millis(1)).await;
        is_done.set(true);
        for task in tasks {
            task.await;
        }
    });
}
