from django.db import migrations

from ordered_outbox import inbox_sql, outbox_sql


class Migration(migrations.Migration):
    dependencies = [("shop", "0001_initial")]
    operations = [migrations.RunSQL([outbox_sql(version=68), inbox_sql(version=68)], migrations.RunSQL.noop)]
