"""Processes, threads and waits. A failure of any background part fails the next wait."""

import pathlib
import shutil
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable
from typing import Any

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
LOGS = ROOT / "target/cluster" / pathlib.Path(sys.argv[0]).stem.removeprefix("check_")
# On a tmpfs that only this check sees.
WORK = pathlib.Path("/run/cluster")
TIMEOUT = 120

_started = time.monotonic()
_failures: list[str] = []


class Failure(Exception):
    pass


def require(holds: object, failure: str) -> None:
    if not holds:
        raise Failure(failure)


def say(text: str) -> None:
    print(f"{time.monotonic() - _started:4.0f} s  {text}")


def run(*command: object, **options: Any) -> str:
    """Returns the standard output of a command that must succeed."""
    words = [str(word) for word in command]
    result = subprocess.run(words, capture_output=True, text=True, timeout=3 * TIMEOUT, **options)
    require(result.returncode == 0, f"`{' '.join(words)}` failed:\n{result.stdout}{result.stderr}")
    return str(result.stdout)


def spawn(log: str, *command: object, **options: Any) -> subprocess.Popen[bytes]:
    with (LOGS / f"{log}.log").open("a") as file:
        words = [str(word) for word in command]
        return subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=file, stderr=file, **options)


def daemon(program: str, *arguments: object) -> None:
    """Starts a process that must run until the check ends."""
    process = spawn(program, program, *arguments)
    background(lambda: require(False, f"{program} exited with {process.wait()}"))


def background(task: Callable[..., object], *arguments: object) -> threading.Thread:
    def guarded() -> None:
        try:
            task(*arguments)
        except Failure as failure:
            _failures.append(str(failure))
        except Exception:
            _failures.append(traceback.format_exc())

    thread = threading.Thread(target=guarded, daemon=True)
    thread.start()
    return thread


def require_no_background_failure() -> None:
    if _failures:
        raise Failure(_failures[0])


def wait[T](what: str, attempt: Callable[[], T | None], timeout: float = TIMEOUT) -> T:
    """Returns the first result that is true."""
    deadline = time.monotonic() + timeout
    while True:
        require_no_background_failure()
        if result := attempt():
            return result
        require(time.monotonic() < deadline, f"not within {timeout} s: {what}")
        time.sleep(0.5)


def main(check: Callable[[pathlib.Path], None]) -> None:
    shutil.rmtree(LOGS, ignore_errors=True)
    LOGS.mkdir(parents=True)
    run("mount", "--types=tmpfs", "--options=mode=755", "tmpfs", WORK.parent)
    WORK.mkdir()
    try:
        # A copy, so that a build during the check changes nothing.
        check(pathlib.Path(shutil.copy(sys.argv[1], WORK / "outbox")))
        require_no_background_failure()
    except Failure as failure:
        causes = "\n".join(dict.fromkeys([*_failures[:1], str(failure)]))
        sys.exit(f"FAILED: {causes}\nLogs are in {LOGS.relative_to(ROOT)}.")
    say("passed")
