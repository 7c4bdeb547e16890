//! Tests that every implementation in this crate keeps the contract.

use std::sync::Arc;

use crate::backend::{Backend, Folder};
use alloy_wal::conformance::{Subject, Survives, check};
use alloy_wal::{Crash, FaultyStorage, Log, MemoryLog, Options, Result, Wal};

struct OnDisk(Backend, Folder);

impl Subject for OnDisk {
    fn create(&mut self, options: Options) -> Result<Arc<dyn Wal>> {
        self.1 = self.0.folder();
        self.restart(options)
    }

    fn restart(&mut self, options: Options) -> Result<Arc<dyn Wal>> {
        Ok(Arc::new(self.0.open(self.1.path(), options)?))
    }

    fn survives(&self) -> Survives {
        Survives::Process
    }
}

struct OnFaultyDisk {
    backend: Backend,
    storage: FaultyStorage,
    crash: Crash,
    _folder: Option<Folder>,
}

impl OnFaultyDisk {
    fn new(backend: Backend, seed: u64, crash: Crash) -> OnFaultyDisk {
        let (storage, _folder) = backend.faulty(seed);
        OnFaultyDisk {
            backend,
            storage,
            crash,
            _folder,
        }
    }
}

impl Subject for OnFaultyDisk {
    fn create(&mut self, options: Options) -> Result<Arc<dyn Wal>> {
        *self = OnFaultyDisk::new(self.backend, self.storage.calls(), self.crash);
        Ok(Arc::new(Log::open_on(
            Arc::new(self.storage.clone()),
            options,
        )?))
    }

    fn restart(&mut self, options: Options) -> Result<Arc<dyn Wal>> {
        self.storage = self.storage.restart(self.crash);
        Ok(Arc::new(Log::open_on(
            Arc::new(self.storage.clone()),
            options,
        )?))
    }

    fn survives(&self) -> Survives {
        if self.crash == Crash::Power {
            Survives::Power
        } else {
            Survives::Process
        }
    }
}

struct InMemory;

impl Subject for InMemory {
    fn create(&mut self, options: Options) -> Result<Arc<dyn Wal>> {
        Ok(Arc::new(MemoryLog::new(options)?))
    }

    fn restart(&mut self, options: Options) -> Result<Arc<dyn Wal>> {
        self.create(options)
    }

    fn survives(&self) -> Survives {
        Survives::Nothing
    }
}

#[test]
fn the_log_on_disk_keeps_the_contract() {
    for &backend in Backend::all() {
        println!("{backend:?}");
        check(&mut OnDisk(backend, backend.folder())).expect("no error");
    }
}

#[test]
fn the_log_keeps_the_contract_when_processes_die() {
    for &backend in Backend::all() {
        println!("{backend:?}");
        check(&mut OnFaultyDisk::new(backend, 1, Crash::Process)).expect("no error");
    }
}

#[test]
fn the_log_keeps_the_contract_when_power_fails() {
    for (backend, seed) in Backend::each(0..20) {
        println!("{backend:?}, seed {seed}");
        check(&mut OnFaultyDisk::new(backend, seed, Crash::Power)).expect("no error");
    }
}

#[test]
fn the_log_in_memory_keeps_the_contract() {
    check(&mut InMemory).expect("no error");
}
