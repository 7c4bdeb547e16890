//! [`HealthyDays`]: runs in which nobody has to act. `alloy doctor` is asked again and again, and may never fail.

use std::collections::BTreeSet;
use std::net::SocketAddrV4;

use serde_json::Value;

use crate::agent::HTTP_PORT;
use crate::http::{self, Message};
use crate::network::DOCTOR;
use crate::promise::checker::Verdict;
use crate::promise::history::Ms;
use crate::promise::schedule::{FAULTS_BEGIN, Schedule};
use crate::promise::seeds::Simulation;
use crate::targets::learn_offsets;
use crate::wire::{Packet, PacketKind};
use crate::world::{Host, World};

/// The time between two questions. A member waits 3 s for the others.
const QUESTION_MS: Ms = 3500;

pub(crate) struct HealthyDays;

impl Simulation for HealthyDays {
    fn verdict(&self, schedule: &Schedule) -> Verdict {
        let world = simulate(schedule);
        let verdict = Verdict {
            violations: world.evidence.findings.clone(),
            ..Verdict::default()
        };
        world.save_trace(schedule, &verdict);
        verdict
    }

    fn trace(&self, schedule: &Schedule) {
        print!("{}", simulate(schedule).trace);
    }
}

fn simulate(schedule: &Schedule) -> World {
    learn_offsets();
    let mut world = World::new(schedule);
    world.run_until(FAULTS_BEGIN);
    let (mut questions, mut answers, mut titles) = (0, 0, BTreeSet::new());
    while world.now < schedule.sources_end {
        // A Service leads to the members that are ready, in turn.
        let mut ready = world.running();
        ready.retain(|host| world.ask(*host, "/-/ready").is_some());
        let host = ready[questions % ready.len()];
        questions += 1;
        let Some(answer) = world.ask_doctor(host) else {
            continue;
        };
        answers += 1;
        for problem in answer["problems"].as_array().unwrap() {
            let (title, detail) = (problem["title"].to_string(), &problem["detail"]);
            if problem["severity"] != "notice" && titles.insert(title.clone()) {
                let alarm = format!("FalseAlarm: m{host} at {}: {title}: {detail}", world.now);
                world.evidence.findings.push(alarm);
            }
        }
    }
    println!("{answers} answers of the doctor to {questions} questions");
    // A member may stop before it has answered.
    assert!(answers * 10 >= questions * 9);
    world.expect_version("Refused", &world.configuration.version());
    world.finish();
    world
}

impl World {
    /// Asks a member for the problems of the cluster, and lets the time until the next question pass.
    fn ask_doctor(&mut self, host: Host) -> Option<Value> {
        self.last_port += 1;
        let client = SocketAddrV4::new(DOCTOR, self.last_port);
        let server = SocketAddrV4::new(self.machines[host].address, HTTP_PORT);
        let request = Packet {
            bytes: http::request("GET", "/api/v0/cluster/problems", ""),
            ..Packet::empty(client, server, PacketKind::Data)
        };
        self.diagnosis.clear();
        let opening = Packet::empty(client, server, PacketKind::Syn);
        self.deliver(host, vec![opening, request]);
        self.run_until(self.now + QUESTION_MS);
        let answer = Message::take(&mut self.diagnosis)?;
        Some(serde_json::from_slice(&answer.body).unwrap())
    }
}
