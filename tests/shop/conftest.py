from collections.abc import Iterator

import pytest
from harness import Shop, temporary_shop


@pytest.fixture
def shop() -> Iterator[Shop]:
    with temporary_shop() as shop:
        yield shop
        shop.print_logs()
