"""A test with real programs: its command line, its namespaces, and its end."""

import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from argparse import ArgumentParser, RawDescriptionHelpFormatter
from collections.abc import Callable, Sequence
from typing import NoReturn

from .programs import FOLDER, OPTIONS, ROOT, Failure, Program, fail, find, variable_of

STARTED = time.time()
# Whatever happens, a test ends after so long. It is no measure of speed.
LIMIT_S = 900
# The share of the time in which tasks wait for a processor, above which a failure may be the machine's.
BUSY_MAX = 0.5
# The exit code of a test that did not run, as in Automake.
SKIPPED = 77


def say(text: str) -> None:
    print(f"{time.time() - STARTED:6.1f} s  {text}", flush=True)


def main(
    test: Callable[[], object],
    verdict: str,
    needs: Sequence[str] = (),
    fetch: Callable[[], object] = str,
    **flags: str | bool,
) -> NoReturn:
    """Reads the command line, runs the test, says what it has shown, and ends.

    The test needs root. It has namespaces of its own for processes, mounts and the network: no port is taken by others, nothing leaves the machine,
    and nothing outlives the test. Without the programs in `needs` it is not run. `fetch` is called before, while there is a network, and may say why
    the test cannot run. `flags` are the test's own, with their defaults; its docstring says what they do.
    """
    parser = ArgumentParser(
        description=sys.modules["__main__"].__doc__, formatter_class=RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--alloy",
        type=os.path.abspath,
        default=f"{os.environ.get('CARGO_TARGET_DIR', ROOT / 'target')}/debug/alloy",
        help="the agent",
    )
    for name, default in flags.items():
        parser.add_argument(
            f"--{name}", default=default, action="store_true" if default is False else "store"
        )
    parser.parse_args(namespace=OPTIONS)
    if not os.access(OPTIONS.alloy, os.X_OK):
        sys.exit(
            f"no agent at {OPTIONS.alloy}: build it (cargo build -p alloy-bin) or name it with --alloy"
        )
    # The first process of a namespace has the number 1.
    if os.getpid() != 1:
        if missing := [program for program in needs if not find(program)]:
            not_run(
                f"there is no {', '.join(missing)} here; {', '.join(map(variable_of, missing))} can name the program"
            )
        if isinstance(reason := fetch(), str) and reason:
            not_run(reason)
        enter_namespaces()
    sys.exit(supervise(test, verdict))


def not_run(reason: str) -> NoReturn:
    print(f"NOT RUN: {reason}")
    sys.exit(SKIPPED)


def enter_namespaces() -> NoReturn:
    """Runs this program again in namespaces of its own."""
    unshare = ["unshare", "--mount", "--pid", "--net", "--fork", "--kill-child", "--mount-proc"]
    tried = subprocess.run(
        [*unshare, "ip", "link", "set", "lo", "up"], capture_output=True, text=True, check=False
    )
    if tried.returncode:
        not_run(f"no namespaces can be made here: {tried.stderr.strip()}")
    os.execvp(
        unshare[0],
        [*unshare, "sh", "-c", 'ip link set lo up && exec "$@"', "sh", sys.executable, *sys.argv],
    )


def waited_for_cpu_s() -> float:
    """Returns the time since the boot in which some task has waited for a processor. Some kernels do not count it."""
    try:
        return int(pathlib.Path("/proc/pressure/cpu").read_text().split()[4].split("=")[1]) / 1e6
    except OSError:
        return 0


def supervise(test: Callable[[], object], verdict: str) -> int:
    """Runs the test in a folder of its own. Returns the exit code."""
    signal.signal(signal.SIGALRM, lambda *_: fail(f"not done after {LIMIT_S} s"))
    signal.signal(signal.SIGTERM, lambda *_: fail("told to stop"))
    signal.alarm(LIMIT_S)
    folder = pathlib.Path(tempfile.mkdtemp(prefix=f"alloy-{pathlib.Path(sys.argv[0]).stem}-"))
    folder.chmod(0o755)
    FOLDER.mkdir(exist_ok=True)
    subprocess.run(["mount", "--bind", folder, FOLDER], check=True)
    began, waited_s = time.monotonic(), waited_for_cpu_s()
    try:
        test()
    except BaseException as error:
        for log in sorted(FOLDER.glob("*.log")):
            print(
                f"\n--- the end of {log.name}\n"
                + "\n".join(log.read_text(errors="replace").splitlines()[-10:])
            )
        busy = (waited_for_cpu_s() - waited_s) / (time.monotonic() - began)
        if busy > BUSY_MAX:
            print(
                f"\nThe machine may be too slow: tasks have waited for a processor {busy:.0%} of the time."
                " Run the test alone, or with an optimized agent."
            )
        print(f"\nThe logs are in {folder}\nFAILED: {error or 'interrupted'}", flush=True)
        if isinstance(error, Failure | KeyboardInterrupt):
            return 1
        raise
    finally:
        signal.alarm(0)
        for program in Program.started:
            program.kill()
    subprocess.run(["umount", "--lazy", FOLDER], check=True)
    shutil.rmtree(folder, ignore_errors=True)
    print(verdict)
    return 0
