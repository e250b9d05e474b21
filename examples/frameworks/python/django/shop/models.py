from django.db import models


class Product(models.Model):
    sku = models.SlugField(primary_key=True)
    price = models.IntegerField(null=True)
    fencing_token = models.BigIntegerField(default=0)  # the token of the last write
