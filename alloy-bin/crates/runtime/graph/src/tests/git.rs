//! Tests of `import.git` with the program `git` and repositories on disk.

use std::process::Command;

use super::*;

const LIBRARY: &str = "declare \"thing\" {\n\ttest.node \"a\" {\n\t\tinputs = [1]\n\t}\n}\n";

fn git(folder: &Path, arguments: &[&str]) {
    let identity = [
        "-c",
        "user.name=test",
        "-c",
        "user.email=test@localhost",
        "-c",
        "init.defaultBranch=main",
    ];
    let output = Command::new("git")
        .args(identity)
        .args(arguments)
        .current_dir(folder)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{arguments:?}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Writes a file of the repository, and commits it.
fn commit(world: &World, name: &str, text: &str) {
    let folder = world.path("repository");
    std::fs::create_dir_all(folder.join(name).parent().unwrap()).unwrap();
    if !folder.join(".git").exists() {
        git(&folder, &["init", "--quiet"]);
    }
    std::fs::write(folder.join(name), text).unwrap();
    git(&folder, &["add", "."]);
    git(&folder, &["commit", "--quiet", "--message=change"]);
}

fn configuration(arguments: &str) -> String {
    format!(
        "import.git \"lib\" {{\n\trepository = \"$HERE/repository\"\n\tpull_frequency = \"10ms\"\n{arguments}\n}}\n\
         lib.thing \"x\" {{ }}\n"
    )
}

#[tokio::test]
async fn a_module_follows_its_branch() {
    let world = World::new(&configuration("path = \"modules/a.alloy\""));
    commit(&world, "modules/a.alloy", LIBRARY);
    let world = world.start(&["lib.thing.x/a"]).await;
    commit(&world, "modules/a.alloy", &LIBRARY.replace("[1]", "[1, 2]"));
    world.events.wait_for("update lib.thing.x/a [1, 2]").await;

    // A wrong module is refused, and the next right one is taken.
    commit(&world, "modules/a.alloy", &LIBRARY.replace("[1]", "[13]"));
    let (id, reason) = world.until_unhealthy().await;
    assert_eq!(id, "import.git.lib");
    assert!(reason.contains("13 is never right"), "{reason}");
    commit(&world, "modules/a.alloy", &LIBRARY.replace("[1]", "[3]"));
    world.events.wait_for("update lib.thing.x/a [3]").await;
    world.end().await;
}

#[tokio::test]
async fn a_start_without_the_repository_uses_the_last_checkout() {
    let world = World::new(&configuration("path = \".\""));
    commit(&world, "a.alloy", LIBRARY);
    let mut world = world.start(&["lib.thing.x/a"]).await;
    std::fs::rename(world.path("repository"), world.path("away")).unwrap();
    world.try_build().await.unwrap();
    world.end().await;
}

#[tokio::test]
async fn tags_branches_and_commits_are_revisions() {
    let check = async |arguments: &str, expected: Result<&str, &str>| {
        let mut world = World::new(&configuration(arguments));
        commit(&world, "a.alloy", LIBRARY);
        let folder = world.path("repository");
        git(&folder, &["tag", "--annotate", "--message=one", "v1"]);
        git(&folder, &["switch", "--quiet", "--create", "next"]);
        commit(&world, "a.alloy", &LIBRARY.replace("[1]", "[2]"));
        let built = world.try_build().await;
        match expected {
            Ok(line) => {
                built.unwrap();
                assert_eq!(world.events.take(), [line], "{arguments}");
            }
            Err(error) => {
                let built = built.expect_err(arguments);
                assert!(headlines(&built)[0].contains(error), "{arguments}: {built}");
            }
        }
    };
    let path = "path = \"a.alloy\"\n";
    check(path, Ok("build lib.thing.x/a [1]")).await;
    check(
        &format!("{path}revision = \"v1\""),
        Ok("build lib.thing.x/a [1]"),
    )
    .await;
    check(
        &format!("{path}revision = \"next\""),
        Ok("build lib.thing.x/a [2]"),
    )
    .await;
    check(
        &format!("{path}revision = \"HEAD\""),
        Ok("build lib.thing.x/a [2]"),
    )
    .await;
    check(
        &format!("{path}revision = \"gone\""),
        Err("no branch and no tag \"gone\""),
    )
    .await;
    check("path = \"b.alloy\"", Err("cannot read the configuration")).await;
    check(
        "path = \"../a.alloy\"",
        Err("path must be inside the repository"),
    )
    .await;
    check(
        &format!("{path}revision = \"--upload-pack=x\""),
        Err("revision must be a branch"),
    )
    .await;
}
