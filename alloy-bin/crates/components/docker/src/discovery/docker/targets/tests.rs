//! Tests with answers of the API, as Docker and Podman write them.

use super::*;

const NETWORKS: &str = r#"[
    {"Name": "front", "Id": "f1", "Scope": "local", "Internal": false, "Ingress": false, "Labels": {"team": "web"}},
    {"Name": "back", "Id": "b1", "Scope": "local", "Internal": true, "Ingress": false, "Labels": null},
    {"Name": "host", "Id": "h1", "Scope": "local", "Internal": false, "Ingress": false, "Labels": {}}
]"#;

/// Returns the targets of these containers, one a line, without the labels that `hidden` names.
fn shown(containers: &str, shape: &Shape, hidden: &[&str]) -> Vec<String> {
    let containers: Vec<Container> = serde_json::from_str(containers).unwrap();
    let networks: Vec<Network> = serde_json::from_str(NETWORKS).unwrap();
    let show = |Target(mut labels): Target| {
        let address = labels.remove("__address__").unwrap();
        let labels = labels
            .iter()
            .map(|(name, value)| (name.trim_start_matches("__meta_docker_"), value));
        let labels =
            labels.filter(|(name, _)| !hidden.iter().any(|hidden| name.starts_with(hidden)));
        let labels: Vec<String> = labels
            .map(|(name, value)| format!("{name}={value}"))
            .collect();
        format!("{address} {}", labels.join(" "))
    };
    targets(&containers, &networks, shape)
        .into_iter()
        .map(show)
        .collect()
}

fn shape() -> Shape {
    Shape {
        port: 80,
        host_networking_host: "localhost".to_owned(),
        match_first_network: true,
    }
}

const WEB: &str = r#"{
    "Id": "c1", "Names": ["/web"], "Image": "nginx", "ImageID": "sha256:1", "Labels": {"com.example/a-b": "x", "none": ""},
    "Ports": [
        {"IP": "0.0.0.0", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp"},
        {"PrivatePort": 443, "Type": "tcp"},
        {"PrivatePort": 53, "Type": "udp"}
    ],
    "HostConfig": {"NetworkMode": "front"},
    "NetworkSettings": {"Networks": {
        "front": {"NetworkID": "f1", "IPAddress": "172.18.0.2"},
        "back": {"NetworkID": "b1", "IPAddress": "172.19.0.2"}
    }}
}"#;

#[test]
fn a_container_has_the_labels_of_prometheus() {
    let found = shown(&format!("[{WEB}]"), &shape(), &[]);
    let common = "container_id=c1 container_image=nginx container_image_id=sha256:1 container_label_com_example_a_b=x \
        container_name=/web container_network_mode=front network_id=b1 network_ingress=false network_internal=true \
        network_ip=172.19.0.2 network_name=back network_scope=local";
    let expected = [
        format!("172.19.0.2:80 {common} port_private=80 port_public=8080 port_public_ip=0.0.0.0"),
        format!("172.19.0.2:443 {common} port_private=443"),
    ];
    assert_eq!(found, expected);
}

#[test]
fn each_network_counts_if_that_is_wanted() {
    let shape = Shape {
        match_first_network: false,
        ..shape()
    };
    let hidden = ["container", "port", "network_i", "network_scope"];
    let expected = [
        "172.19.0.2:80 network_name=back",
        "172.19.0.2:443 network_name=back",
        "172.18.0.2:80 network_label_team=web network_name=front",
        "172.18.0.2:443 network_label_team=web network_name=front",
    ];
    assert_eq!(shown(&format!("[{WEB}]"), &shape, &hidden), expected);
}

#[test]
fn containers_without_ports_have_the_default_port() {
    let check = |network_mode: &str, networks: &str, expected: &[&str]| {
        let container = format!(
            r#"{{"Id": "c2", "Names": ["/x"], "Ports": null, "Labels": null, "HostConfig": {{"NetworkMode": "{network_mode}"}},
                "NetworkSettings": {{"Networks": {networks}}}}}"#
        );
        let found = shown(
            &format!("[{container}, {WEB}]"),
            &shape(),
            &["container", "network"],
        );
        let found: Vec<&str> = found.iter().map(|target| target.trim_end()).collect();
        assert_eq!(
            found[..found.len() - 2],
            *expected,
            "{network_mode} {networks}"
        );
    };
    check(
        "front",
        r#"{"front": {"NetworkID": "f1", "IPAddress": "172.18.0.3"}}"#,
        &["172.18.0.3:80"],
    );
    check(
        "v6",
        r#"{"v6": {"IPAddress": "", "GlobalIPv6Address": "fd00::3"}}"#,
        &["[fd00::3]:80"],
    );
    check(
        "host",
        r#"{"host": {"NetworkID": "h1", "IPAddress": ""}}"#,
        &["localhost"],
    );
    check("none", r#"{"none": {"NetworkID": "n1"}}"#, &[":80"]);
    // The container shares the network of another one, which may not be in the list.
    check("container:c1", "{}", &["172.19.0.2:80"]);
    check("container:gone", "{}", &[]);
    check("container:c2", "null", &[]);
    // Podman does not list networks that are not its own.
    check("", "null", &[]);
    check("", r#"{"a": null}"#, &[]);
}

#[test]
fn a_container_without_a_name_is_left_out() {
    assert_eq!(
        shown(r#"[{"Id": "c1", "Names": null}]"#, &shape(), &[]),
        [""; 0]
    );
}
