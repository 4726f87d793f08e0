from pathlib import Path

from django.db import migrations, models

# The output of `outbox migrate --print --schema messages`.
SQL = Path(__file__).with_name("outbox.sql").read_text(encoding="utf-8")


class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]

    operations = [
        migrations.RunSQL(SQL, reverse_sql=migrations.RunSQL.noop),
        migrations.CreateModel(
            name="OutboxMessage",
            fields=[
                ("id", models.BigAutoField(primary_key=True, serialize=False)),
                ("aggregate_type", models.TextField()),
                ("aggregate_id", models.TextField()),
                ("event_type", models.TextField()),
                ("payload", models.JSONField()),
            ],
            options={"db_table": '"messages"."outbox_new_message"', "managed": False},
        ),
    ]
