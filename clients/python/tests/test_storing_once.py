"""A handler in the outbox's own schema."""

from contextlib import nullcontext

import psycopg
import pytest
from support import NEWEST, PAID, REQUIRED, SECRET, Paid, new_database

from ordered_outbox import Inbox, Outbox, OutdatedSchemaError, outbox_sql
from ordered_outbox.testing import assert_enqueued, deliver

outbox = Outbox()
EFFECT = PAID("order-1", Paid(2))


@pytest.fixture(scope="module")
def outbox_url():
    with new_database() as url:
        with psycopg.connect(url) as connection:
            connection.execute(outbox_sql(version=NEWEST))
            connection.execute("SELECT outbox_require_apply_for('order')")
        yield url


@pytest.fixture
def tx(outbox_url):
    with psycopg.connect(outbox_url) as connection, connection.transaction(force_rollback=True):
        yield connection


@pytest.fixture
def inbox(tx):
    return Inbox(lambda: nullcontext(tx), secrets=SECRET, schema="public")


@pytest.mark.parametrize("ordered", [True, False])
def test_only_the_effect_counts_as_enqueued(inbox, tx, ordered):
    @inbox.on(PAID)
    def handler(event, tx):
        outbox.enqueue(tx, EFFECT)

    with assert_enqueued(outbox, tx, EFFECT):
        deliver(inbox, tx, PAID("order-1", Paid(1), ordered=ordered))


def test_the_rollback_check_finds_a_message_outside_the_transaction(inbox, tx, outbox_url):
    @inbox.on(PAID)
    def handler(event, tx):
        with psycopg.connect(outbox_url) as other, other.transaction():
            outbox.enqueue(other, EFFECT)

    with pytest.raises(AssertionError, match=r"outside its transaction, to public\.outbox"):
        deliver(inbox, tx, PAID("order-1", Paid(1)))


def test_an_old_schema_needs_the_migration_of_the_outbox(inbox, tx, caplog):
    tx.execute(f"ALTER TABLE outbox_migrations ALTER version SET DEFAULT {REQUIRED}")
    inbox.check()
    assert f"outbox_sql('public', version={NEWEST})" in caplog.text


def test_an_empty_schema_may_be_that_of_the_outbox(tx):
    with pytest.raises(OutdatedSchemaError, match="install only the outbox"):
        Inbox(lambda: nullcontext(tx), secrets=SECRET, schema="absent").check()
