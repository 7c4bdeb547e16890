//! Tests with real processes.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command, Stdio};

use alloy_formats::telemetry::Page;

use super::tracker::Tracker;
use crate::exporter::decode;

/// A shell that has a child, and runs the lines of its input. Its last argument is a mark.
struct Shell(Child);

impl Shell {
    fn start(mark: &str) -> Shell {
        let script =
            "tail --pid=$$ -f /dev/null & while read -r line; do eval \"$line\"; echo; done";
        let mut command = Command::new("sh");
        command
            .args(["-c", script, mark])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut shell = Shell(command.spawn().expect("there is a shell"));
        // Until the child has its own program, it has the mark, too.
        shell.run("until grep -q ^tail /proc/$!/cmdline; do :; done");
        shell
    }

    fn run(&mut self, line: &str) {
        writeln!(self.0.stdin.as_mut().expect("a pipe"), "{line}").expect("it reads");
        let mut output = BufReader::new(self.0.stdout.as_mut().expect("a pipe"));
        output.read_line(&mut String::new()).expect("it answers");
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.run("kill $!; wait");
        drop(self.0.stdin.take());
        let _ = self.0.wait();
    }
}

fn tracker(mark: &str, more: &str) -> Tracker {
    let matcher = format!(
        "matcher {{\nname = \"{{{{.Comm}}}}:{{{{.Matches.mark}}}}\"\ncomm = [\"sh\"]\ncmdline = [\" (?P<mark>{mark})$\"]\n}}"
    );
    Tracker::new(decode(&format!("{matcher}\n{more}")).expect("the arguments are valid"))
}

/// Returns the sum of a metric's series, if it has any.
fn sum(page: &Page, name: &str) -> Option<f64> {
    let series = page.series(&format!("namedprocess_namegroup_{name}"));
    series
        .into_iter()
        .map(|(_, value)| value)
        .reduce(|sum, value| sum + value)
}

#[test]
fn children_join_the_group_of_their_parent_unless_that_is_turned_off() {
    let mark = format!("children-{}", std::process::id());
    let _shells = (Shell::start(&mark), Shell::start("of-no-group"));
    for (more, count) in [("", 2.0), ("track_children = false", 1.0)] {
        let series = tracker(&mark, more)
            .scrape()
            .series("namedprocess_namegroup_num_procs");
        assert_eq!(series, [(format!("{{groupname=\"sh:{mark}\"}}"), count)]);
    }
}

#[test]
fn counters_begin_at_zero_take_new_processes_whole_and_outlive_them() {
    const FAULTS: &str = "minor_page_faults_total";
    let mark = format!("counters-{}", std::process::id());
    let old = Shell::start(&mark);
    let mut keeping = tracker(&mark, "");
    let mut removing = tracker(&mark, "remove_empty_groups = true");
    assert_eq!(sum(&keeping.scrape(), FAULTS), Some(0.0));
    assert_eq!(sum(&removing.scrape(), FAULTS), Some(0.0));
    let new = Shell::start(&mark);
    let faults = sum(&keeping.scrape(), FAULTS);
    assert!(faults > Some(50.0), "{faults:?}");
    drop((old, new));
    let page = keeping.scrape();
    assert_eq!(
        (sum(&page, "num_procs"), sum(&page, FAULTS)),
        (Some(0.0), faults)
    );
    assert_eq!(sum(&removing.scrape(), FAULTS), None);
}

#[test]
fn a_missing_folder_is_counted_and_a_wrong_field_is_refused() {
    let page = tracker("any", "procfs_path = \"/missing\"").scrape();
    assert_eq!(
        page.series("namedprocess_scrape_errors"),
        [(String::new(), 1.0)]
    );
    let wrong = decode::<super::Arguments>("matcher {\nname = \"{{.Exebase}}\"\ncomm = [\"a\"]\n}");
    assert!(wrong.err().expect("it is refused").contains("ExeBase"));
}
