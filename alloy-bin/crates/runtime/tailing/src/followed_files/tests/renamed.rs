//! Tests of components that are renamed, added and removed.

use super::*;

/// A component of the configuration, which reads `app.log` and has its own receiver.
struct Named {
    world: World,
    removal: Removal,
}

/// The storage folder and the files of an agent.
struct Agent(World);

impl Agent {
    fn new() -> Self {
        Agent(World::new(&[]))
    }

    fn write(&self, lines: impl IntoIterator<Item = u32>) {
        let text: String = lines.into_iter().map(|line| format!("{line}\n")).collect();
        self.0.append("app.log", &text);
    }

    fn build(&self, id: &str) -> Named {
        let (mut world, removal) = (World::new(&[]), Removal::default());
        world.base = base(&self.0.folder, id);
        let all = self.0.base.component.all().clone();
        world.base.component = Arc::new(Component::new(
            id,
            &world.base.storage,
            removal.clone(),
            all,
        ));
        world
            .change(|arguments| arguments.targets = vec![target(&self.0.folder, "app.log").into()]);
        Named { world, removal }
    }

    /// Runs the agent with these components for a while. Returns the lines of each.
    async fn run<const N: usize>(&self, ids: [&str; N]) -> [String; N] {
        run(ids.map(|id| self.build(id))).await
    }
}

async fn run<const N: usize>(components: [Named; N]) -> [String; N] {
    let mut running = Vec::new();
    for component in &components {
        running.push(component.world.run());
        // The first one saves its positions before the next one begins.
        pass(5).await;
    }
    for one in running {
        one.stop().await;
    }
    components.map(|component| component.lines())
}

impl Named {
    fn lines(&self) -> String {
        self.world.receiver.lines().join(" ")
    }

    fn with_job(self, job: &str) -> Self {
        let mut target = self.world.arguments.borrow().targets[0].target();
        target.0.insert("job".to_owned(), job.to_owned());
        self.world
            .change(|arguments| arguments.targets = vec![target.into()]);
        self
    }
}

#[tokio::test(start_paused = true)]
async fn a_renamed_component_sends_nothing_again() {
    let agent = Agent::new();
    // An old name that comes back has an old position.
    for (line, id) in (1..).zip(["a", "b", "foreach.x/foreach_1/c", "a", "a", "b", "a"]) {
        agent.write([line]);
        assert_eq!(agent.run([id]).await, [line.to_string()], "{id}");
    }
    agent.write([8]);
    assert_eq!(run([agent.build("d").with_job("other")]).await, ["8"]);
}

#[tokio::test(start_paused = true)]
async fn a_removed_component_leaves_its_last_lines_to_the_next_one() {
    let agent = Agent::new();
    agent.write([1]);
    let old = agent.build("old");
    let running = old.world.run();
    old.world.receiver.wait_for(1).await;
    pass(5).await;
    agent.write([2]);
    old.removal.announce();
    running.stop().await;
    assert_eq!(old.lines(), "1");
    drop(old);
    assert_eq!(agent.run(["new"]).await, ["2"]);
}

#[tokio::test(start_paused = true)]
async fn a_component_that_is_renamed_by_a_reload_goes_on_where_the_old_one_stops() {
    let agent = Agent::new();
    agent.write([1]);
    let old = agent.build("old");
    let old_running = old.world.run();
    old.world.receiver.wait_for(1).await;
    let new = agent.build("new");
    old.removal.announce();
    let running = new.world.run();
    agent.write([2]);
    old.world.receiver.wait_for(2).await;
    old_running.stop().await;
    agent.write([3]);
    pass(5).await;
    running.stop().await;
    assert_eq!([old.lines(), new.lines()], ["1 2", "3"]);
}

#[tokio::test(start_paused = true)]
async fn a_renamed_component_goes_on_after_a_kill_in_rotated_files_and_with_late_targets() {
    let agent = Agent::new();
    agent.write([1]);
    let old = agent.build("old");
    let running = old.world.run();
    pass(5).await;
    // From now on, only the journal has the positions.
    old.world.receiver.not_durable.store(true, Relaxed);
    agent.0.rename("app.log", "app.log.1");
    agent.write([2]);
    pass(5).await;
    running.kill().await;
    drop(old);

    agent.0.append("app.log.1", "3\n");
    let new = agent.build("new");
    let targets = new.world.arguments.borrow().targets.clone();
    new.world.change(|arguments| arguments.targets.clear());
    let running = new.world.run();
    pass(5).await;
    new.world.change(|arguments| arguments.targets = targets);
    pass(5).await;
    running.stop().await;
    assert_eq!(new.lines(), "3");
}

#[tokio::test(start_paused = true)]
async fn a_component_that_is_added_beside_another_one_gets_all_lines() {
    let agent = Agent::new();
    agent.write([1]);
    assert_eq!(agent.run(["a", "b"]).await, ["1", "1"]);
    agent.write([2]);
    assert_eq!(agent.run(["c", "a", "b"]).await, ["1 2", "2", "2"]);
    // One of them is renamed. Its old positions are of no use to the next one.
    agent.write([3]);
    assert_eq!(agent.run(["a", "b", "d"]).await, ["3", "3", "3"]);
    assert_eq!(agent.run(["e", "a", "b", "d"]).await, ["1 2 3", "", "", ""]);
}

#[tokio::test(start_paused = true)]
async fn a_component_that_is_added_before_a_renamed_one_has_saved_gets_all_lines() {
    let agent = Agent::new();
    agent.write([1]);
    assert_eq!(agent.run(["old"]).await, ["1"]);
    agent.write([2]);
    let new = agent.build("new");
    new.world.receiver.not_durable.store(true, Relaxed);
    let running = new.world.run();
    new.world.receiver.wait_for(1).await;
    assert_eq!(agent.run(["second"]).await, ["1 2"]);
    running.kill().await;
    assert_eq!(new.lines(), "2");
}

#[tokio::test(start_paused = true)]
async fn a_component_that_is_added_while_the_old_name_still_stops_gets_all_lines() {
    let agent = Agent::new();
    agent.write([1]);
    let old = agent.build("old");
    let old_running = old.world.run();
    old.world.receiver.wait_for(1).await;
    let new = agent.build("new");
    old.removal.announce();
    let renamed = new.world.run();
    pass(1).await;
    let second = agent.build("second");
    let added = second.world.run();
    pass(1).await;
    old_running.stop().await;
    agent.write([2]);
    pass(5).await;
    renamed.stop().await;
    added.stop().await;
    assert_eq!([new.lines(), second.lines()], ["2", "1 2"]);
}

impl Agent {
    /// Runs two components, of which the first gets line 1, and the second also line 2.
    async fn run_one_behind(&self, behind: Named, ahead: Named) {
        self.write([1]);
        let running = [behind.world.run(), ahead.world.run()];
        pass(5).await;
        behind.world.receiver.is_full.store(true, Relaxed);
        self.write([2]);
        pass(5).await;
        for one in running {
            one.stop().await;
        }
        assert_eq!([behind.lines(), ahead.lines()], ["1", "1 2"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_component_that_is_behind_keeps_its_position_when_the_other_one_is_removed() {
    let agent = Agent::new();
    agent
        .run_one_behind(agent.build("a"), agent.build("b"))
        .await;
    assert_eq!(agent.run(["a"]).await, ["2"]);
}

#[tokio::test(start_paused = true)]
async fn components_that_are_renamed_together_lose_nothing() {
    let agent = Agent::new();
    agent
        .run_one_behind(agent.build("a"), agent.build("b"))
        .await;
    assert_eq!(agent.run(["c", "d"]).await, ["2", "2"]);

    let agent = Agent::new();
    let other = |id| agent.build(id).with_job("other");
    agent.run_one_behind(agent.build("a"), other("b")).await;
    assert_eq!(run([other("c"), agent.build("d")]).await, ["", "2"]);
}

#[tokio::test(start_paused = true)]
async fn the_position_of_a_removed_component_does_not_count_in_another_file() {
    let agent = Agent::new();
    agent.write([1]);
    agent.run(["a"]).await;
    fs::write(agent.0.path("app.log"), "2\n3\n").unwrap();
    assert_eq!(agent.run(["b"]).await, ["2 3"]);
}

#[tokio::test(start_paused = true)]
async fn positions_in_shared_files_are_not_taken_over() {
    let agent = Agent::new();
    agent.write([1]);
    agent.run(["a"]).await;
    let folder = agent.0.path("storage/a");
    let mut bookmarks = Bookmarks::load(&folder).unwrap();
    bookmarks.set_shared(true);
    bookmarks
        .poll_whole(now_s())
        .unwrap()
        .save(&folder)
        .unwrap();
    assert_eq!(agent.run(["b"]).await, ["1"]);
}

#[tokio::test(start_paused = true)]
async fn a_component_whose_folder_is_deleted_reads_all_files_again() {
    let agent = Agent::new();
    agent.write([1]);
    agent.run(["a"]).await;
    assert_eq!(agent.run(["b"]).await, [""]);
    fs::remove_dir_all(agent.0.path("storage/b")).unwrap();
    assert_eq!(agent.run(["b"]).await, ["1"]);
}
