from contextlib import nullcontext
from io import StringIO

import psycopg
import pytest
from alembic import command
from alembic.config import Config
from alembic.migration import MigrationContext
from alembic.operations import Operations
from libraries import engine_for
from sqlalchemy import NullPool
from support import NEWEST, PAID, REQUIRED, SCANNED, SECRET, Paid, external_event, new_database

from ordered_outbox import Inbox, Outbox, OutdatedSchemaError, inbox_sql, outbox_sql
from ordered_outbox.alembic import migrate_inbox, migrate_outbox
from ordered_outbox.testing import assert_enqueued, deliver

MESSAGE = PAID("order-1", Paid(1))
ODD_NAME = "Ü '\"\\ %s :a $1 {0} $outbox_script$"


def test_alembic_installs_under_any_name():
    with new_database() as url, engine_for(url, poolclass=NullPool).begin() as tx:
        with Operations.context(MigrationContext.configure(tx)):
            migrate_inbox(ODD_NAME + " in", version=NEWEST)
            migrate_outbox(ODD_NAME, version=NEWEST)
        outbox, inbox = Outbox(ODD_NAME), Inbox(nullcontext, secrets=SECRET, schema=ODD_NAME + " in")
        inbox.on(PAID)(lambda event, tx: outbox.enqueue(tx, MESSAGE) and None)
        with assert_enqueued(outbox, tx, MESSAGE):
            deliver(inbox, tx, MESSAGE)


def test_alembic_prints_the_sql_unchanged():
    output = StringIO()
    options = {"as_sql": True, "output_buffer": output}
    with Operations.context(MigrationContext.configure(dialect_name="postgresql", opts=options)):
        migrate_outbox(version=NEWEST)
    assert output.getvalue().strip() == outbox_sql(version=NEWEST).strip()


def test_the_startup_check_fails_if_the_inbox_would_discard_a_handled_type(tx):
    tx.execute("INSERT INTO inbox.outbox_subscription VALUES ('Paid')")
    inbox = Inbox(lambda: nullcontext(tx), secrets=SECRET)
    inbox.on(PAID)(lambda event, tx: None)
    inbox.ignore("Viewed")
    inbox.check()

    inbox.on(SCANNED)(lambda event, tx: None)
    with pytest.raises(OutdatedSchemaError, match=f"would discard {SCANNED.name},"):
        inbox.check()


def test_a_migration_can_be_repeated(tx):
    message_id = Outbox().enqueue(tx, MESSAGE)
    tx.execute(outbox_sql(version=NEWEST))
    tx.execute(inbox_sql(version=NEWEST))
    assert tx.execute("SELECT id FROM outbox").fetchall() == [(message_id,)]


@pytest.mark.parametrize("name", ["", "a\0", "ü" * 32])
def test_an_impossible_name_is_refused(name):
    with pytest.raises(ValueError, match="63 bytes"):
        outbox_sql(name, version=NEWEST)


@pytest.mark.parametrize(("change", "found"), [("SET DEFAULT 49", "version 49"), ("DROP DEFAULT", "an old version")])
def test_an_old_schema_is_named(tx, change, found):
    tx.execute(f"ALTER TABLE outbox_migrations ALTER version {change}")
    remedy = rf"add a migration that runs outbox_sql\('public', version={NEWEST}\)"
    with pytest.raises(OutdatedSchemaError, match=f"has {found}, but this package needs 50: {remedy}"):
        Outbox().enqueue(tx, MESSAGE)


@pytest.mark.parametrize("version", [36, NEWEST + 1, "37"])
def test_an_unknown_version_is_refused(version):
    with pytest.raises(ValueError, match=f"from 37 to {NEWEST}"):
        outbox_sql(version=version)


def test_a_migration_installs_its_version(tx):
    tx.execute(inbox_sql("old", version=37))
    assert tx.execute("SELECT max(version) FROM old.outbox_migrations").fetchone() == (37,)


def test_a_migration_must_name_its_version():
    with pytest.raises(TypeError, match="version"):
        outbox_sql()


def test_the_startup_check_logs_a_missing_migration(tx, caplog):
    tx.execute(f"ALTER TABLE outbox_migrations ALTER version SET DEFAULT {REQUIRED}")
    Outbox().check(tx)
    assert f"outbox_sql('public', version={NEWEST})" in caplog.text


def test_the_startup_check_refuses_a_missing_inbox(tx):
    with pytest.raises(OutdatedSchemaError, match="has no inbox"):
        Inbox(lambda: nullcontext(tx), secrets=SECRET, schema="other").check()


def test_the_required_version_suffices():
    messages = [MESSAGE, SCANNED("order-1", b"1")]
    with new_database() as url, psycopg.connect(url, autocommit=True) as database:
        database.execute(outbox_sql(version=REQUIRED))
        database.execute(inbox_sql(version=REQUIRED))
        outbox, inbox = Outbox(), Inbox(lambda: psycopg.connect(url), secrets=SECRET)
        inbox.on(PAID)(lambda event, tx: outbox.enqueue_many(tx, messages) and None)
        inbox.check()
        with database.transaction(), assert_enqueued(outbox, database, *messages):
            deliver(inbox, database, MESSAGE)
        assert inbox.receive(**external_event())
        assert inbox.receive_or_skip(**external_event(type="Disputed"))


ALEMBIC_ENV = """
from alembic import context
from sqlalchemy import MetaData
connection = context.config.attributes["connection"]
context.configure(connection=connection, target_metadata=MetaData())
context.run_migrations()
"""

ALEMBIC_REVISION = """
from ordered_outbox.alembic import migrate_inbox
revision, down_revision, SCHEMA = "1", None, "billing"
def upgrade():
    migrate_inbox(SCHEMA, version=50)
"""


@pytest.fixture
def project(tmp_path):
    """The configuration of an Alembic project whose database has version 50 of an inbox."""
    config = Config(tmp_path / "alembic.ini")
    command.init(config, str(tmp_path / "scripts"))
    (tmp_path / "scripts/env.py").write_text(ALEMBIC_ENV)
    (tmp_path / "scripts/versions/1.py").write_text(ALEMBIC_REVISION)
    config = Config()
    config.set_main_option("script_location", str(tmp_path / "scripts"))
    with new_database() as url, engine_for(url, poolclass=NullPool).begin() as connection:
        config.attributes["connection"] = connection
        command.upgrade(config, "head")
        yield config


def test_alembic_check_only_warns_of_a_newer_version(project, caplog):
    command.check(project)
    assert f"migrate_inbox('billing', version={NEWEST})" in caplog.text


def test_alembic_writes_the_missing_revision(project, caplog):
    command.revision(project, autogenerate=True)
    command.upgrade(project, "head")
    caplog.clear()
    command.check(project)
    connection = project.attributes["connection"]
    assert connection.exec_driver_sql("SELECT max(version) FROM billing.outbox_migrations").scalar() == NEWEST
    assert "migrate_inbox" not in caplog.text


def test_a_failed_check_is_repeated(tx):
    outbox = Outbox()
    with tx.transaction(force_rollback=True):
        tx.execute("ALTER TABLE outbox_migrations RENAME TO hidden")
        with pytest.raises(OutdatedSchemaError, match="has no outbox"):
            outbox.enqueue(tx, MESSAGE)
    assert outbox.enqueue(tx, MESSAGE) > 0
