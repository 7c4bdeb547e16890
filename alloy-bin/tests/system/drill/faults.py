"""How each fault is made. Each runs in a thread of its own, and notes in the evidence when it really began and ended."""

import contextlib
import signal
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from lib import fail, wait_until

from .evidence import Event
from .members import ADDRESSES, WORLD, Member, filter_packets
from .schedule import FOR_GOOD, LOSES_VOLUME, Fault
from .world import World


class Faults:
    def __init__(self, world: World) -> None:
        self.world, self.members = world, {member.name: member for member in world.members}
        self.label, self.revision = "first", 0

    def run(self, faults: list[Fault]) -> None:
        """Makes all faults at their times, and returns when the last one is over."""
        with ThreadPoolExecutor(len(faults)) as threads:
            list(threads.map(self.make, faults))

    def make(self, fault: Fault) -> None:
        time.sleep(max(0, self.world.evidence.begin + fault.at_s - time.time()))
        members = [self.members[name] for name in fault.members]
        match fault.kind:
            case "join":
                self.join(members[0])
            case "kill" | "kill and lose the volume" | "kill for good":
                self.restart(members[0], signal.SIGKILL, fault)
            case "stop" | "stop and lose the volume" | "leave":
                self.restart(members[0], signal.SIGTERM, fault)
            case "rolling restart":
                for member in members:
                    self.restart(member, signal.SIGTERM, Fault("stop", 0, 0, ()))
                    time.sleep(1)
            case "restart of all":
                self.restart_all(members, fault.lasts_s)
            case "stall":
                self.stall(members[0], fault.lasts_s)
            case "full disk":
                self.fill_volume(members[0], fault.lasts_s)
            case "cut off" | "split":
                self.partition(fault)
            case "reload" | "reload with a new label":
                self.reload(members, fault)
            case "rotate the files":
                with self.event("files rotated"):
                    self.world.rotate_files()
            case _:
                # The servers look for these events themselves.
                with self.event(fault.kind, *fault.members):
                    time.sleep(fault.lasts_s)

    def begin(self, kind: str, *members: str) -> Event:
        event = Event(kind, members, time.time())
        self.world.evidence.events.append(event)
        return event

    @contextlib.contextmanager
    def event(self, kind: str, *members: str) -> Iterator[None]:
        event = self.begin(kind, *members)
        try:
            yield
        finally:
            event.end = time.time()

    def join(self, member: Member) -> None:
        with member.volume_lock, member.lock:
            self.start(
                member,
                next(
                    event
                    for event in self.world.evidence.of("absent")
                    if member.name in event.members
                ),
            )

    def start(self, member: Member, absence: Event) -> None:
        with self.event("starting", member.name):
            member.configure(self.label, self.revision)
            member.launch()
            wait_until(f"{member.name} is ready", member.is_ready)
        absence.end, member.is_in_service = time.time(), True

    def end(self, member: Member, how: signal.Signals) -> Event:
        member.is_alive()
        member.is_in_service = False
        absence = self.begin("killed" if how == signal.SIGKILL else "stopped", member.name)
        if how == signal.SIGKILL:
            member.kill()
        else:
            with self.event("leaving", member.name):
                member.stop()
        return absence

    def restart(self, member: Member, how: signal.Signals, fault: Fault) -> None:
        volume = member.volume_lock if fault.kind in LOSES_VOLUME else contextlib.nullcontext()
        with volume, member.lock:
            # A rolling restart that was delayed can come to a member that has left meanwhile.
            if self.is_gone(member):
                return
            absence = self.end(member, how)
            if fault.kind in LOSES_VOLUME:
                with self.event("volume lost", member.name):
                    member.replace_volume()
            if fault.kind not in FOR_GOOD:
                time.sleep(fault.lasts_s)
                self.start(member, absence)

    def is_gone(self, member: Member) -> bool:
        return not member.is_in_service and not member.is_running()

    def restart_all(self, members: list[Member], spread_s: float) -> None:
        """Stops all members at once, and starts them one after the other."""
        with contextlib.ExitStack() as locks, ThreadPoolExecutor(len(members)) as threads:
            for member in sorted(members, key=lambda member: member.name):
                locks.enter_context(member.lock)
            members = [member for member in members if not self.is_gone(member)]
            absences = list(threads.map(self.end, members, [signal.SIGTERM] * len(members)))
            starts = []
            for member, absence in zip(members, absences, strict=True):
                starts.append(threads.submit(self.start, member, absence))
                time.sleep(spread_s / 2)
            for start in starts:
                start.result()

    def stall(self, member: Member, lasts_s: float) -> None:
        with member.lock, self.event("stalled", member.name):
            member.process().send_signal(signal.SIGSTOP)
            time.sleep(lasts_s)
            member.process().send_signal(signal.SIGCONT)

    def fill_volume(self, member: Member, lasts_s: float) -> None:
        """Takes all free space, and whatever the agent frees."""
        path = member.volume / "filler"
        with member.volume_lock, self.event("full disk", member.name):
            end = time.time() + lasts_s
            with path.open("wb", buffering=0) as filler:
                while time.time() < end:
                    try:
                        filler.write(bytes(1 << 18))
                    except OSError:
                        time.sleep(0.05)
            path.unlink()

    def partition(self, fault: Fault) -> None:
        """Members on one side of a split reach the sources and endpoints, and each other. A member that is cut off reaches nothing."""
        inside = [ADDRESSES[name] for name in fault.members]
        others = [name for name in ADDRESSES if name not in fault.members]
        outside = [ADDRESSES[name] for name in others] + (
            [WORLD] if fault.kind == "cut off" else []
        )
        rules: list[tuple[str | None, list[str]]] = (
            [(None, inside)] if fault.kind == "cut off" else []
        )
        rules += [(name, outside) for name in fault.members] + [(name, inside) for name in others]
        with self.event(fault.kind, *fault.members):
            for receiver, senders in rules:
                filter_packets("-A", receiver, senders)
            time.sleep(fault.lasts_s)
            for receiver, senders in reversed(rules):
                filter_packets("-D", receiver, senders)

    def reload(self, members: list[Member], fault: Fault) -> None:
        """Changes the configuration of one member after the other."""
        self.revision += 1
        if fault.kind == "reload with a new label":
            self.label = f"r{self.revision}"
        with self.event(fault.kind):
            for member in members:
                self.reload_member(member)
                time.sleep(fault.lasts_s / len(members))
            # A member may have joined meanwhile, with the new configuration, or before, with the old one.
            for member in self.world.members:
                if member not in members:
                    self.reload_member(member)

    def reload_member(self, member: Member) -> None:
        with member.lock:
            member.configure(self.label, self.revision)
            if member.is_in_service:
                member.process().send_signal(signal.SIGHUP)

    def check_processes(self) -> None:
        for member in self.world.members:
            if member.is_in_service:
                member.is_alive()
            if "panicked at" in (member.said() if member.child else ""):
                fail(f"{member.name} has panicked")
