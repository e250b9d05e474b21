from django.db import migrations, models


class Migration(migrations.Migration):
    initial = True

    operations = (
        migrations.CreateModel(
            name="Product",
            fields=[
                ("sku", models.SlugField(primary_key=True, serialize=False)),
                ("price", models.IntegerField(null=True)),
                ("fencing_token", models.BigIntegerField(default=0)),
            ],
        ),
    )
