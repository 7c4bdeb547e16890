//! Tests with files as different programs write them.

use super::*;

fn arguments(filename: &Path, is_secret: bool) -> Arguments {
    let poll_frequency = Duration::from_secs(3600);
    Arguments {
        filename: filename.to_owned(),
        is_secret,
        poll_frequency,
        is_notified: true,
    }
}

#[tokio::test]
async fn a_text_is_read_as_people_save_it() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("text");
    let check = async |bytes: &[u8], text: &str, secret: &str| {
        std::fs::write(&path, bytes).unwrap();
        for (is_secret, expected) in [(false, text), (true, secret)] {
            let value = File::default()
                .read(&arguments(&path, is_secret))
                .await
                .unwrap();
            assert_eq!(value, text_value(expected, is_secret), "{bytes:?}");
        }
    };
    check(b"", "", "").await;
    check(b"pass", "pass", "pass").await;
    check(b" pass \n", " pass \n", " pass ").await;
    check(b"\xef\xbb\xbfa\r\nb\r\n\r\n", "a\r\nb\r\n\r\n", "a\r\nb").await;
    check(b"\xff\xfep\0\xe9\0\r\0\n\0", "pé\r\n", "pé").await;
}

#[tokio::test]
async fn what_is_no_text_file_is_refused_with_its_name() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("text");
    let check = async |expected: &str| {
        let error = File::default()
            .read(&arguments(&path, false))
            .await
            .expect_err(expected);
        let error = format!("{error:#}");
        assert_eq!(error, format!("cannot read {}: {expected}", path.display()));
    };
    check("No such file or directory (os error 2)").await;
    std::fs::write(&path, b"\xe9").unwrap();
    check("it is neither UTF-8 nor UTF-16 with a byte-order mark").await;
    std::fs::write(&path, vec![b'x'; FILE_BYTES_MAX as usize + 1]).unwrap();
    check("it has more than 8388608 bytes").await;
    std::fs::remove_file(&path).unwrap();
    std::fs::create_dir(&path).unwrap();
    check("it is not a regular file").await;
}

/// Kubernetes replaces a mounted Secret by changing a link to its folder.
#[tokio::test]
async fn changes_of_the_file_and_of_links_to_it_are_noticed() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name);
    for (name, text) in [("1", "one"), ("2", "two")] {
        std::fs::create_dir(path(name)).unwrap();
        std::fs::write(path(name).join("text"), text).unwrap();
    }
    std::os::unix::fs::symlink("1", path("now")).unwrap();
    std::os::unix::fs::symlink("now/text", path("text")).unwrap();
    let (file, arguments) = (File::default(), arguments(&path("text"), false));
    let read = async || file.read(&arguments).await.unwrap();
    assert_eq!(read().await, "one".into());
    std::os::unix::fs::symlink("2", path("new")).unwrap();
    std::fs::rename(path("new"), path("now")).unwrap();
    let changed =
        async || tokio::time::timeout(Duration::from_secs(20), file.changed(&arguments)).await;
    changed().await.expect("a notice of the link");
    assert_eq!(read().await, "two".into());
    std::fs::write(path("2").join("text"), "three").unwrap();
    changed().await.expect("a notice of the file");
    assert_eq!(read().await, "three".into());
}
