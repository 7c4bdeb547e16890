//! New names of shared files and of their components.

use super::*;

/// The number of files of a component, up to its label.
const FOLLOWED: &str = "loki_source_file_files_active_total{component_id=\"loki.source.file.";

/// Gives the source and the writer another label.
fn rename(cluster: &Cluster, member: usize, [old, new]: [&str; 2]) {
    cluster.edit(member, |text| {
        let text = text.replace(&format!("\"{old}\" {{"), &format!("\"{new}\" {{"));
        text.replace(&format!(".{old}."), &format!(".{new}."))
    });
}

async fn write_for(cluster: &mut Cluster, time: Duration) {
    let end = Instant::now() + time;
    cluster
        .write_until("the time is over", |_| Instant::now() > end)
        .await;
}

/// Waits until the component with this label follows that many files on all members together.
async fn wait_for_files(cluster: &mut Cluster, label: &str, files: usize) {
    let metric = format!("{FOLLOWED}{label}\"");
    let sum = |cluster: &Cluster| {
        (0..NAMES.len())
            .map(|member| cluster.metric(member, &metric))
            .sum::<usize>()
    };
    cluster
        .write_until("the files are followed", |cluster| sum(cluster) == files)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn renamed_components_continue_after_an_outage_and_a_restart_and_a_second_one_reads_all() {
    let mut cluster = Cluster::start().await;
    cluster.receiver.answer(Answer::Refuse(503));
    write_for(&mut cluster, Duration::from_secs(2)).await;
    for member in 0..NAMES.len() {
        rename(&cluster, member, ["all", "reloaded"]);
        cluster.agents[member].hang_up().unwrap();
        write_for(&mut cluster, Duration::from_secs(2)).await;
    }
    wait_for_files(&mut cluster, "reloaded", FILES).await;
    cluster.receiver.answer(Answer::Accept);
    cluster.write_and_check().await;

    cluster.stop_all().await;
    cluster.write();
    (0..NAMES.len()).for_each(|member| rename(&cluster, member, ["reloaded", "all"]));
    cluster.start_again([1, 2, 0]).await;
    wait_for_files(&mut cluster, "all", FILES).await;
    cluster.write_and_check().await;

    for member in 0..NAMES.len() {
        cluster.edit(member, |text| {
            let source = &text[..text.find("loki.write \"").unwrap()];
            let second = source.replace("\"all\" {", "\"second\" {");
            let second = second.replace("tail_from_end = true", "");
            second.replace("\"job\" = \"a\"", "\"job\" = \"b\"") + &text
        });
        cluster.agents[member].hang_up().unwrap();
    }
    let has_all_twice =
        |cluster: &Cluster| cluster.stored().values().all(|copies| copies.len() == 2);
    cluster
        .until("the second component reads all lines", has_all_twice)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "a long drill in real time"]
async fn files_that_are_rotated_within_the_glob_are_read_once_and_a_similar_file_is_read_whole() {
    let mut cluster = Cluster::start().await;
    // The glob gives the files other paths, under which they are read from their beginning.
    for file in &cluster.files {
        fs::write(file.path(), "").unwrap();
    }
    for member in 0..NAMES.len() {
        cluster.edit(member, |text| {
            let text = text.replace("tail_from_end = true", "");
            let (_, rest) = text.split_once("forward_to").unwrap();
            let globs = r#"targets = [{ "__path__" = "/proc/self/cwd/logs/*", "job" = "a" }]"#;
            format!("loki.source.file \"globs\" {{\n{globs}\nfile_match {{ enabled = true }}\nforward_to{rest}")
        });
        cluster.agents[member].hang_up().unwrap();
    }
    let is_ready = |cluster: &Cluster| {
        let all = format!("{FOLLOWED}all\"");
        (0..NAMES.len()).all(|member| cluster.metric(member, &all) == 0) && cluster.is_shared()
    };
    cluster
        .until("only the new component reads", is_ready)
        .await;
    write_for(&mut cluster, Duration::from_secs(3)).await;
    cluster.write_and_check().await;
    let logs = cluster.folder.path().join("logs");
    for round in 1..=2 {
        for (index, file) in cluster.files.iter_mut().enumerate() {
            // The numbers of the earlier files rise, as with logrotate.
            let numbered = |number: usize| logs.join(format!("{index}.log.{number}"));
            if round == 2 {
                fs::rename(numbered(1), numbered(3)).unwrap();
            }
            fs::rename(file.rotate().unwrap(), numbered(1)).unwrap();
        }
        wait_for_files(&mut cluster, "globs", FILES * (round + 1)).await;
        write_for(&mut cluster, Duration::from_secs(10)).await;
        cluster.write_and_check().await;
    }
    // This file has a rotated name and the same bytes as one that was read, but it is another one.
    fs::copy(logs.join("0.log.1"), logs.join("0.log.4")).unwrap();
    let text = fs::read_to_string(logs.join("0.log.4")).unwrap();
    let is_read = |cluster: &Cluster| {
        let stored = cluster.stored();
        text.lines().all(|line| stored[line].len() == 2)
    };
    cluster.until("the other file is read whole", is_read).await;
}
