//! Tests of the memory budget.

use super::*;

const MIB: usize = 1 << 20;

#[test]
fn large_reservations_leave_room_for_small_ones() {
    let budget = Budget::new(800);
    let [mut large, mut medium, mut small] = [(); 3].map(|()| budget.reservation());
    assert_eq!(large.add(701), Err(Shortage::TooLarge(700)));
    assert_eq!(large.add(700), Ok(()));
    assert_eq!(medium.add(60), Err(Shortage::Full));
    assert_eq!(small.add(50), Ok(()));
    assert_eq!(large.resize(100), Ok(()));
    assert_eq!((medium.add(60), budget.used_bytes()), (Ok(()), 210));
    drop(medium);
    assert_eq!(
        large.resize(700),
        Ok(()),
        "the largest fits beside a small one"
    );
    drop((large, small));
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn decoding_waits_for_memory_and_then_gives_up() {
    let budget = Budget::new(800);
    let (mut other, mut own) = (budget.reservation(), budget.reservation());
    other.add(600).unwrap();
    let started = Instant::now();
    assert_eq!(own.decode(|own| own.add(200)).await, Err(Shortage::Full));
    assert_eq!((started.elapsed(), budget.used_bytes()), (PATIENCE, 600));
    let ending = async {
        tokio::time::sleep(PATIENCE / 2).await;
        drop(other);
    };
    assert_eq!(
        tokio::join!(own.decode(|own| own.add(200)), ending).0,
        Ok(())
    );
    assert_eq!(budget.used_bytes(), 200);
    assert_eq!(
        own.decode(|own| own.add(600)).await,
        Err(Shortage::TooLarge(700))
    );
}

#[test]
fn a_decoder_with_a_limit_gets_more_until_it_is_enough() {
    let check = |need: usize| {
        let mut reservation = Budget::new(800).reservation();
        reservation.add_enough(10, |bytes| (bytes >= need).then_some(bytes))
    };
    assert_eq!(
        [1, 11, 641, 701].map(check),
        [Ok(10), Ok(40), Ok(700), Err(Shortage::TooLarge(700))]
    );
}

/// As many requests as the runtime has threads are at work, and each ends only after another task has run.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_does_not_delay_other_tasks() {
    for bytes in [1, 8 * MIB] {
        let budget = Budget::new(256 * MIB);
        let (begun, mut beginnings) = tokio::sync::mpsc::unbounded_channel();
        let request = |_| {
            let (mut reservation, begun) = (budget.reservation(), begun.clone());
            let wait_for_another_task = move || {
                let (done, waiting) = std::sync::mpsc::channel();
                begun.send(done).unwrap();
                waiting
                    .recv_timeout(Duration::from_secs(30))
                    .expect("the other task runs");
            };
            tokio::spawn(async move {
                let decode = |reservation: &mut Reservation| {
                    reservation.add(bytes).map(|()| wait_for_another_task())
                };
                reservation.decode(decode).await.unwrap();
                let work = async {
                    tokio::task::yield_now().await;
                    wait_for_another_task();
                };
                reservation.process(work).await;
            })
        };
        let requests = [0, 1].map(request);
        for _ in 0..4 {
            let done = beginnings.recv().await.unwrap();
            std::thread::sleep(Duration::from_millis(20));
            tokio::spawn(async move { done.send(()) });
        }
        for request in requests {
            request.await.unwrap();
        }
    }
}

#[test]
fn the_limit_is_the_lowest_of_the_groups_and_the_machine() {
    let check = |group: &str, files: &[(&str, &str)]| {
        let root = tempfile::tempdir().unwrap();
        let common = [
            ("proc/meminfo", "MemTotal:     8 kB\n"),
            ("proc/self/cgroup", group),
        ];
        for (path, text) in common.iter().chain(files) {
            std::fs::create_dir_all(root.path().join(path).parent().unwrap()).unwrap();
            std::fs::write(root.path().join(path), text).unwrap();
        }
        limit::limit_below(root.path())
    };
    assert_eq!(
        check("0::/\n", &[("sys/fs/cgroup/memory.max", "max\n")]),
        8192
    );
    assert_eq!(
        check("0::/\n", &[("sys/fs/cgroup/memory.max", "512\n")]),
        512
    );
    let nested = [
        ("sys/fs/cgroup/a/memory.max", "300\n"),
        ("sys/fs/cgroup/a/b/memory.max", "max\n"),
    ];
    assert_eq!(check("0::/a/b\n", &nested), 300);
    assert_eq!(
        check(
            "4:memory:/docker/1\n0::/\n",
            &[("sys/fs/cgroup/memory/memory.limit_in_bytes", "700\n")]
        ),
        700
    );
}
