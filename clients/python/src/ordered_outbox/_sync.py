"""The logic is written once, as coroutines. With a blocking driver they never suspend, so they need no loop."""

from collections.abc import Coroutine
from typing import Any, cast


def run[T](coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return cast(T, stop.value)
    coroutine.close()
    raise RuntimeError("a blocking call tried to suspend")
