//! Tests of components that read a value repeatedly, together with a component that uses the value.

use alloy_component::Source;

use super::*;

/// `test.text`: exports the text of a file.
#[derive(Default)]
pub(super) struct Text;

pub(super) struct Place(PathBuf);

impl Decode for Place {
    fn decode(body: &mut Body<'_>) -> Self {
        Place(body.required::<String>("file").into())
    }
}

#[async_trait]
impl Source for Text {
    const NAME: &'static str = "test.text";
    const EXPORT: ExportType = ("content", export::anything);
    type Arguments = Place;

    fn poll_frequency(_: &Place) -> Duration {
        Duration::from_millis(10)
    }

    async fn read(&self, Place(file): &Place) -> anyhow::Result<Value> {
        Ok(std::fs::read_to_string(file)?.into())
    }
}

const TEXT: &str = r#"
test.text "a" { file = "$HERE/one" }
test.node "user" { inputs = [test.text.a.content] }
"#;

async fn world() -> World {
    let world = World::new(TEXT);
    world.write("one", "1");
    world.write("two", "2");
    world.start(&["user"]).await
}

#[tokio::test]
async fn others_get_each_new_value_and_keep_the_last_good_one() {
    let world = world().await;
    world.write("one", "5");
    world.events.wait_for("update user [5]").await;
    std::fs::remove_file(world.path("one")).unwrap();
    let (id, reason) = world.until_unhealthy().await;
    assert_eq!(id, "test.text.a");
    assert_eq!(
        reason,
        "No such file or directory (os error 2); the last good value is kept"
    );
    assert_eq!(world.events.take(), ["update user [5]"]);
    world.write("one", "6");
    world.events.wait_for("update user [6]").await;
    assert_eq!(world.trouble(), None);
    world.end().await;
}

#[tokio::test]
async fn a_reload_calculates_other_arguments_from_the_new_value() {
    let world = world().await;
    let text = r#"
        test.text "a" { file = "$HERE/two" }
        test.node "user" { inputs = [test.text.a.content, 7] }
        "#;
    world.reload(text).await.unwrap();
    assert_eq!(world.events.take(), ["update user [2, 7]"]);
    // Nobody reads the first file any more.
    world.write("one", "3");
    world.write("two", "4");
    world.events.wait_for("update user [4, 7]").await;
    assert_eq!(world.events.take(), ["update user [4, 7]"]);

    let missing = text.replace("two", "three");
    let error = world
        .reload(&missing)
        .await
        .expect_err("there is no such file");
    assert_eq!(
        headlines(&error),
        ["main.alloy:2:9: test.text.a: No such file or directory (os error 2)"]
    );
    world.write("two", "5");
    world.events.wait_for("update user [5, 7]").await;
    world.end().await;
}

#[tokio::test]
async fn a_value_that_cannot_be_read_at_the_start_is_an_error() {
    let mut world = World::new(TEXT);
    let error = world.try_build().await.expect_err("there is no such file");
    assert_eq!(
        headlines(&error),
        ["main.alloy:2:1: test.text.a: No such file or directory (os error 2)"]
    );
}
