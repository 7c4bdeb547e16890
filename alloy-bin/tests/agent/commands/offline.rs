//! `alloy validate` in a checkout: without the variables, files and network of production.

use super::*;

/// Asserts the exit code of a command, and that it says all of these things.
#[track_caller]
fn says(world: &World, line: &str, code: i32, expected: &[&str]) {
    let (found, out, err) = world.run(line);
    let said = out + &err;
    for part in expected {
        assert!(
            found == code && said.contains(part),
            "{found}, and no {part:?} in:\n{said}"
        );
    }
}

#[test]
fn an_unset_variable_is_unknown_and_is_named() {
    let config = "prometheus.remote_write \"a\" {\n\tendpoint {\n\t\turl = \"http://\" + sys.env(\"NO_STORE\") + \"/write\"\n\t}\n}\n\
                  logging {\n\tlevel = env(\"NO_LEVEL\")\n}\n";
    let world = World::new(&[("a.alloy", config)]);
    says(
        &world,
        "validate --strict a.alloy",
        0,
        &[
            "valid, 1 component, 2 not checked",
            "\"NO_STORE\"",
            "\"NO_LEVEL\"",
        ],
    );
    says(
        &world,
        "validate --complete a.alloy",
        1,
        &["--complete refuses it"],
    );
    says(
        &world,
        "validate --json a.alloy",
        0,
        &["\"kind\": \"variable\""],
    );
    let empty = world
        .command("validate a.alloy")
        .env("NO_STORE", "")
        .output();
    assert_eq!(
        told(empty.expect("it starts")).0,
        1,
        "an empty variable is known"
    );
}

#[test]
fn an_unset_variable_hides_no_error_of_other_arguments() {
    let scrape = |arguments: &str| {
        format!(
            "prometheus.scrape \"a\" {{\ntargets = []\nforward_to = []\nscrape_timeout = \"90s\"\n{arguments}\n}}\n"
        )
    };
    let world = World::new(&[
        (
            "wrong.alloy",
            &scrape("job_name = sys.env(\"NO_JOB\")\nbearer_token = sys.env(\"NO_TOKEN\")"),
        ),
        (
            "open.alloy",
            &scrape("scrape_interval = sys.env(\"NO_INTERVAL\")"),
        ),
    ]);
    says(
        &world,
        "validate wrong.alloy",
        1,
        &["Error: wrong.alloy:4:", "scrape_timeout"],
    );
    says(&world, "validate open.alloy", 0, &["valid"]);
}

#[test]
fn modules_are_read_from_the_checkout_or_named_as_not_checked() {
    let module = "declare \"thing\" {\n\targument \"size\" { }\n}\n";
    let git = "repository = \"https://git.invalid/modules.git\"\npath = \"lib/m.alloy\"";
    for (kind, arguments, from, unmapped) in [
        ("git", git, "https://git.invalid/modules.git", 0),
        (
            "http",
            "url = \"https://web.invalid/a/lib/m.alloy\"",
            "https://web.invalid/a/",
            0,
        ),
        (
            "file",
            "filename = \"/not/on/this/machine/lib/m.alloy\"",
            "/not/on/this/machine",
            1,
        ),
    ] {
        let config =
            format!("import.{kind} \"m\" {{\n{arguments}\n}}\nm.thing \"a\" {{\n\tsise = 1\n}}\n");
        let world = World::new(&[("a.alloy", &config), ("copy/lib/m.alloy", module)]);
        says(
            &world,
            "validate a.alloy",
            unmapped,
            &["Not checked: a.alloy:1:1: the module", "--map"],
        );
        says(
            &world,
            &format!("validate --map=/not=x --map={from}=copy a.alloy"),
            1,
            &["did you mean \"size\"?"],
        );
    }
}

#[test]
fn files_that_components_load_are_checked_if_they_are_there() {
    let tls = "remote.http \"a\" {\nurl = \"https://a.invalid\"\nclient {\ntls_config {\nca_file = \"/prod/f.json\"\n}\n}\n}";
    let blocks = [
        "loki.process \"a\" {\nforward_to = []\nstage.geoip {\ndb = \"/prod/f.json\"\nsource = \"ip\"\ndb_type = \"city\"\n}\n}",
        "loki.secretfilter \"a\" {\nforward_to = []\ngitleaks_config = \"/prod/f.json\"\n}",
        "prometheus.exporter.blackbox \"a\" {\nconfig_file = \"/prod/f.json\"\n}",
        "discovery.file \"a\" {\nfiles = [\"/prod/*.json\"]\n}",
        "local.file \"a\" {\nfilename = \"/prod/f.json\"\n}\nimport.string \"b\" {\ncontent = local.file.a.content\n}",
        "http {\ntls {\ncert_file = \"/prod/f.json\"\nkey_file = \"/prod/f.json\"\n}\n}",
        tls,
    ];
    for block in blocks {
        let world = World::new(&[("a.alloy", block), ("checkout/f.json", "[not: valid {")]);
        says(
            &world,
            "validate --strict a.alloy",
            0,
            &["Not checked: a.alloy:", "the file"],
        );
        says(
            &world,
            "validate --strict --map=/prod=checkout a.alloy",
            1,
            &[": "],
        );
    }
    let secret = "local.file \"a\" {\nfilename = \"/prod/password\"\nis_secret = true\n}";
    let world = World::new(&[("public.alloy", blocks[0]), ("secret.alloy", secret)]);
    says(
        &world,
        "validate --map=/prod=. public.alloy",
        1,
        &["db: cannot read ./f.json"],
    );
    says(
        &world,
        "validate --map=/prod=. secret.alloy",
        0,
        &["the file ./password"],
    );
}
