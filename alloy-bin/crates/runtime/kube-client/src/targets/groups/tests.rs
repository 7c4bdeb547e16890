//! Tests of all roles. The server never answers, and the tests put the events into the stores.

use std::net::TcpListener;

use serde_json::{Value as Json, json};

use super::*;
use crate::targets::objects::{EndpointSlice, Endpoints, Ingress, Namespace, Node, Pod, Service};
use crate::{Access, Api, Attach, Change, Namespaces, Object, Role, Selection, Wanted};
use alloy_component::Target;
use alloy_testing::Random;

const NAMES: [&str; 3] = ["a", "b", "c"];

struct World {
    api: Arc<Api>,
    roles: Vec<TargetGroups>,
    _server: TcpListener,
}

#[derive(Clone, Copy)]
enum Event {
    Applied,
    Deleted,
    /// A new list has only this object.
    Listed,
}

impl World {
    fn new() -> Self {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let access = Access::at(&format!("http://{}", server.local_addr().unwrap()));
        let follow = |(_, role)| {
            let wanted = Wanted {
                access: access.clone(),
                role,
                namespaces: Namespaces::default(),
                selectors: Vec::new(),
                attach: Attach {
                    node: true,
                    namespace: true,
                },
                all_nodes: true,
            };
            TargetGroups::new(Arc::new(Sources::new(&Arc::new(wanted), "test").unwrap()))
        };
        let mut world = World {
            api: Api::shared(&access).unwrap(),
            roles: Role::NAMES.map(follow).into(),
            _server: server,
        };
        assert!(
            world
                .roles
                .iter_mut()
                .all(|groups| groups.update().is_none())
        );
        for kind in 0..7 {
            world.send_any(kind, Event::Listed, &mut || "a");
        }
        assert_eq!(world.update().1.len(), Role::NAMES.len());
        world
    }

    fn send<T: Object>(&self, event: Event, object: Json) {
        let object: T = serde_json::from_value(object).unwrap();
        self.api.store(Selection::default()).handle(match event {
            Event::Applied => Change::Applied(object, "1".into()),
            Event::Deleted => Change::Deleted(object, "1".into()),
            Event::Listed => Change::Page {
                is_first: true,
                items: vec![(object, "1".into())],
                complete: Some("1".into()),
            },
        });
    }

    /// Sends an object of one of the seven kinds. `pick` gives its name, its label and its references.
    fn send_any(&self, kind: u64, event: Event, pick: &mut dyn FnMut() -> &'static str) {
        let mut meta = json!({"name": pick(), "labels": {"kubernetes.io/service-name": pick()}});
        if kind > 1 {
            meta["namespace"] = "a".into();
        }
        let mut address = || {
            let pod = json!({"kind": "Pod", "namespace": "a", "name": pick()});
            json!({"ip": "ip", "addresses": ["ip"], "nodeName": pick(), "targetRef": pod})
        };
        let addresses = json!([address(), address()]);
        let ports = json!([{"port": 80}]);
        // Each kind reads only its own fields.
        let object = json!({
            "metadata": meta, "ports": ports, "endpoints": addresses, "subsets": [{"ports": ports, "addresses": addresses}],
            "spec": {"ports": ports, "rules": [{"host": "h"}], "nodeName": pick(), "hostname": pick(),
                "containers": [{"ports": [{"containerPort": 80}, {"containerPort": 81}]}]},
            "status": {"podIP": "ip", "addresses": [{"type": "InternalIP", "address": "ip"}]},
        });
        match kind {
            0 => self.send::<Namespace>(event, object),
            1 => self.send::<Node>(event, object),
            2 => self.send::<Pod>(event, object),
            3 => self.send::<Service>(event, object),
            4 => self.send::<Endpoints>(event, object),
            5 => self.send::<EndpointSlice>(event, object),
            _ => self.send::<Ingress>(event, object),
        }
    }

    /// Returns the role of each group that is made again, and the roles whose targets change.
    fn update(&mut self) -> (Vec<Role>, Vec<Role>) {
        let (mut remade, mut changed) = (Vec::new(), Vec::new());
        for groups in &mut self.roles {
            let role = groups.sources.wanted.role;
            let changes = groups.update().unwrap();
            remade.extend(changes.keys.iter().map(|_| role));
            changed.extend(changes.has_other_targets.then_some(role));
        }
        (remade, changed)
    }
}

fn decoded(groups: &TargetGroups) -> Vec<Target> {
    groups.targets().map(SharedTarget::target).collect()
}

#[tokio::test]
async fn after_any_events_each_role_has_the_targets_of_a_fresh_start() {
    let mut random = Random::from_environment("GROUPS_SEED", 1);
    let mut world = World::new();
    for _ in 0..200 {
        for _ in 0..=random.below(2) {
            let mut events = [Event::Applied; 8];
            events[..2].copy_from_slice(&[Event::Deleted, Event::Listed]);
            world.send_any(random.below(7), random.pick(&events), &mut || {
                random.pick(&NAMES)
            });
        }
        for groups in &mut world.roles {
            let old: Vec<SharedTarget> = groups.targets().cloned().collect();
            let before = decoded(groups);
            let changes = groups.update().unwrap();
            let after = decoded(groups);
            let mut fresh = TargetGroups::new(groups.sources.clone());
            fresh.update();
            assert_eq!(after, decoded(&fresh));
            assert_eq!(groups.dependents, fresh.dependents);
            assert_eq!(changes.has_other_targets, after != before);
            for (target, labels) in groups.targets().zip(&after) {
                assert_eq!(
                    old.iter().any(|old| old.is(target)),
                    before.contains(labels)
                );
            }
        }
    }
}

#[tokio::test]
async fn an_event_reaches_only_the_groups_that_depend_on_its_object() {
    use Role::{EndpointSlice, Endpoints, Node, Pod, Service};
    let mut world = World::new();
    for (kind, expected) in [
        (0, vec![]),
        (1, vec![Node]),
        (2, vec![Pod]),
        (3, vec![Service]),
    ] {
        world.send_any(kind, Event::Applied, &mut || "unrelated");
        assert_eq!(world.update(), (expected.clone(), expected));
    }
    // The last choice is the pod's host name, which is in no label.
    let mut choices = ["a"; 7].into_iter();
    world.send_any(2, Event::Applied, &mut || choices.next().unwrap_or("other"));
    assert_eq!(
        world.update(),
        (vec![Pod, Endpoints, EndpointSlice], vec![])
    );
}

#[tokio::test]
async fn a_packed_pod_is_the_same_object_while_a_caller_holds_it() {
    let world = World::new();
    let pods = world.api.store::<Pod>(Selection::default());
    let held = pods.get("a/a").unwrap();
    world.send_any(2, Event::Listed, &mut || "a");
    assert!(Arc::ptr_eq(&held, &pods.all()[0].1));
}
