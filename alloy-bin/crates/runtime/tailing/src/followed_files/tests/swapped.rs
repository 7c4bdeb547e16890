//! Tests of quiet files whose folder, or a link to it, is replaced. The kernel does not report that to a watch on the file.

use super::*;

#[tokio::test(start_paused = true)]
async fn a_folder_or_a_link_that_is_replaced_every_few_seconds_loses_no_line() {
    for is_link in [false, true] {
        // Files in a tmpfs are watched, also in a container.
        let folder = tempfile::tempdir_in("/dev/shm").unwrap();
        let path = |name: &str| folder.path().join(name);
        let world = World::new(&[]);
        let log = target(&folder, "current/app.log");
        world.change(|arguments| arguments.targets.push(log.into()));
        let running = world.run();
        for round in 0..4 {
            let release = path(&format!("release-{round}"));
            fs::create_dir(&release).unwrap();
            fs::write(release.join("app.log"), format!("{round}\n")).unwrap();
            if is_link {
                std::os::unix::fs::symlink(&release, path("next")).unwrap();
                fs::rename(path("next"), path("current")).unwrap();
            } else {
                if round > 0 {
                    fs::rename(path("current"), path(&format!("old-{round}"))).unwrap();
                }
                fs::rename(&release, path("current")).unwrap();
            }
            pass(4).await;
            world.assert_lines(0..=round);
            pass(6).await;
        }
        running.stop().await;
    }
}
