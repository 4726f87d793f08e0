import pytest
from django.db import connection
from django.test import TestCase, TransactionTestCase

from .services import place_order


def assert_an_order_leads_to_its_message() -> None:
    order = place_order("customer-8", 1999)
    with connection.cursor() as cursor:
        cursor.execute("SELECT aggregate_id, event_type, payload->>'id' FROM messages.outbox ORDER BY id")
        assert cursor.fetchall() == [("customer-8", "OrderPlaced", str(order.pk))]


@pytest.mark.django_db
def test_rolled_back() -> None:
    assert_an_order_leads_to_its_message()


@pytest.mark.django_db(transaction=True)
@pytest.mark.parametrize("repetition", [1, 2])
def test_committed(repetition: int) -> None:
    assert_an_order_leads_to_its_message()


class RolledBack(TestCase):
    def test_order(self) -> None:
        assert_an_order_leads_to_its_message()


class Committed(TransactionTestCase):
    def tearDown(self) -> None:
        """For `manage.py test`, which does not read conftest.py."""
        with connection.cursor() as cursor:
            cursor.execute("TRUNCATE messages.outbox")

    def test_first_order(self) -> None:
        assert_an_order_leads_to_its_message()

    def test_second_order(self) -> None:
        assert_an_order_leads_to_its_message()
